//! `raftcached import`, `backup` and `restore`: copy items between servers and files.
//!
//! ```text
//!   import   memcached or Redis ──▶ cluster
//!   backup   cluster            ──▶ file
//!   restore  file               ──▶ cluster
//! ```
//!
//! All three commands are ordinary clients, so that they work with clusters and
//! memcacheds of other versions, and while other clients use the servers.

pub(crate) mod access;
mod file;
mod import;
mod listing;
mod redis;
mod retention;
mod server;
mod spool;

use std::num::NonZeroUsize;
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::commands::progress::{EXIT_INTERRUPTED, Progress, catch_interrupt, is_interrupted};
use crate::config::values::HostPort;
use crate::run::process::unix_s;
use crate::streams::{print_error, print_line};

use access::{Source, Target};
use file::{Contents, Reader, Writer};
use listing::ListedItem;
use server::{Server, Stored};
use spool::Spool;

pub(crate) use import::{ImportOptions, run as import};

/// Options of `backup`.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupOptions {
    /// File to create; an existing one is not overwritten
    #[arg(value_name = "FILE", required = true)]
    file: Option<PathBuf>,

    /// Replace an existing file, unless it has over twice as many unexpired items
    #[arg(long)]
    replace: bool,

    /// Create a file with the date in its name in this directory, instead of FILE
    #[arg(long, value_name = "DIR", conflicts_with_all = ["file", "replace"])]
    dir: Option<PathBuf>,

    /// Number of backups to keep in --dir [default: all]
    ///
    /// An older file stays while it has over twice as many unexpired items as the new one.
    #[arg(long, value_name = "COUNT", requires = "dir", conflicts_with = "file")]
    keep: Option<NonZeroUsize>,

    /// Client address of a node, agent or memcached [default: the one on port 11211 here]
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<HostPort>,

    #[command(flatten)]
    source: Source,

    /// Admin address of a local node or agent, instead of --from; needs no password
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(conflicts_with_all = ["from", "from_password", "from_ca"])]
    admin: Option<HostPort>,
}

/// Options of `restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreOptions {
    /// File that `raftcached backup` has created
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Only verify the file and count its items; needs no cluster
    #[arg(long)]
    check: bool,

    #[command(flatten)]
    target: Target,
}

/// One version of an item.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Item {
    key: Vec<u8>,
    flags: u32,
    /// The deadline in seconds since 1970, by the clock of [`now`]; `None` is never.
    ends_at: Option<u64>,
    value: Vec<u8>,
    /// The cas unique; 0 if the source provides none.
    cas: u64,
}

/// Writes the items of a server to a file, and removes the backups that the new one replaces.
pub(crate) fn backup(options: &BackupOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    let access = options.source.at(options.from.clone(), options.admin.clone());
    let mut server = Server::open_source(&access)?;
    server.check_lists_all()?;
    catch_interrupt()?;
    let path = match &options.dir {
        Some(dir) => {
            let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
            created.with_context(|| format!("cannot create {}", dir.display()))?;
            file::remove_abandoned(dir);
            dir.join(retention::file_name(time::OffsetDateTime::now_utc()))
        }
        None => options.file.clone().context("name a file, or a directory with --dir")?,
    };
    let mut writer = Writer::create(&path, options.replace)?;
    let unnamed = save(&mut server, &mut writer, &path)?;
    if options.replace {
        retention::check_replace(&path, writer.count())?;
    }
    let count = writer.finish()?;
    let seconds = began.elapsed().as_secs_f64();
    print_line(format_args!("{count} items saved to {} in {seconds:.1} s", path.display()));
    if 0 < unnamed {
        print_error(format_args!("{unnamed} items not saved: {}", server.why_unnamed()));
        return Ok(1);
    }
    if options.dir.is_some() && !server.report_backup().unwrap_or(false) {
        print_error(format_args!("warning: the server's metrics do not show this backup"));
    }
    if let Some(keep) = options.keep {
        retention::prune(&path, count, keep.get())?;
    }
    Ok(0)
}

/// Passes all items to `writer`. Returns the number of items that no request can name.
fn save(server: &mut Server, writer: &mut Writer, path: &Path) -> anyhow::Result<u64> {
    let mut spool = Spool::beside(path)?;
    let check_interrupt = || {
        let file = path.display();
        anyhow::ensure!(!is_interrupted(), "interrupted: {file} is not written");
        Ok(())
    };
    let unnamed = server.list(|item| check_interrupt().and_then(|()| spool.push(&item)))?;
    let mut progress = Progress::new(spool.count(), "saved");
    spool.for_each_chunk(BATCH_COUNT, |listed| {
        batches(listed).try_for_each(|batch| {
            check_interrupt()?;
            progress.add(batch.len());
            server.read(batch)?.iter().flatten().try_for_each(|item| writer.push(item))
        })
    })?;
    Ok(unnamed)
}

/// Stores the items of a file, except where there is an item already.
pub(crate) fn restore(options: &RestoreOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    // Check the whole file first, so that a damaged file changes nothing.
    let is_pipe = options.file.metadata().is_ok_and(|it| it.file_type().is_fifo());
    anyhow::ensure!(
        options.check || !is_pipe,
        "{} is a pipe, and a backup is read twice: save it to a file first",
        options.file.display()
    );
    let Contents { count, live } = file::check(&options.file)?;
    if options.check {
        let file = options.file.display();
        print_line(format_args!("{file} is intact: {count} items, of which {live} are unexpired"));
        return Ok(0);
    }
    let mut progress = Progress::new(count, "restored");
    catch_interrupt()?;
    let mut server = Server::open(&options.target.access())?;
    let before = server.stats()?;
    let mut tally = Tally::default();
    let (mut batch, mut len) = (Vec::new(), 0);
    let mut reader = Reader::open(&options.file)?;
    while let Some(item) = reader.next()?
        && !is_interrupted()
    {
        len += item.value.len();
        batch.push(item);
        if BATCH_COUNT <= batch.len() || BATCH_LEN <= len {
            progress.add(batch.len());
            restore_batch(&mut server, &mut batch, &mut tally)?;
            len = 0;
        }
    }
    restore_batch(&mut server, &mut batch, &mut tally)?;
    tally.evicted = server.stats()?.evictions.saturating_sub(before.evictions);
    tally.shortened = server.shortened;
    print_line(format_args!("{}", tally.text("restored", began.elapsed())));
    if is_interrupted() {
        print_error(format_args!("interrupted: to restore the other items, run the command again"));
        return Ok(EXIT_INTERRUPTED);
    }
    Ok(tally.status())
}

fn restore_batch(
    server: &mut Server,
    batch: &mut Vec<Item>,
    tally: &mut Tally,
) -> anyhow::Result<()> {
    let now = now();
    tally.expired +=
        batch.extract_if(.., |item| item.ends_at.is_some_and(|at| at <= now)).count() as u64;
    let stored = server.add(batch).with_context(|| {
        format!(
            "stopped after {} items; to restore the others, run the command again",
            tally.stored
        )
    })?;
    batch.iter().zip(&stored).for_each(|(item, stored)| tally.count(&item.key, stored));
    batch.clear();
    Ok(())
}

/// Counts of items, by what became of them.
#[derive(Debug, Default)]
struct Tally {
    stored: u64,
    /// The cluster had another item under the key.
    kept: u64,
    expired: u64,
    refused: u64,
    /// The cluster did not answer in time, or had no majority.
    failed: u64,
    /// The key and the error of the first refused or failed item.
    example: Option<String>,
    /// Items that the cluster evicted during the transfer.
    evicted: u64,
    /// See [`Server::shortened`].
    shortened: u64,
}

impl Tally {
    fn count(&mut self, key: &[u8], stored: &Stored) {
        match stored {
            Stored::Done(_) => self.stored += 1,
            Stored::Kept => self.kept += 1,
            Stored::Refused(why) => {
                self.refused += 1;
                self.explain(key, why);
            }
            Stored::Failed(why) => {
                self.failed += 1;
                self.explain(key, why);
            }
        }
    }

    fn explain(&mut self, key: &[u8], why: &str) {
        self.example.get_or_insert_with(|| format!("{}: {why}", key.escape_ascii()));
    }

    /// The exit status: 1 if an item is missing.
    fn status(&self) -> u8 {
        u8::from(0 < self.refused + self.failed + self.evicted)
    }

    fn text(&self, done: &str, took: Duration) -> String {
        let Self { stored, kept, expired, refused, failed, evicted, shortened, .. } = self;
        let mut lines = vec![format!("{stored} items {done} in {:.1} s", took.as_secs_f64())];
        if 0 < *kept {
            lines.push(format!(
                "{kept} items left alone: the cluster already has items under their keys"
            ));
        }
        if 0 < *expired {
            lines.push(format!("{expired} items had expired"));
        }
        if 0 < *shortened {
            lines.push(format!(
                "{shortened} items will expire early, in January 2038: the server accepts no later date"
            ))
        }
        if let Some(example) = &self.example {
            let missing = refused + failed;
            lines.push(format!("{missing} items not stored, such as {example}"));
        }
        if 0 < *evicted {
            lines.push(format!(
                "{evicted} items evicted meanwhile: the memory of the nodes is too small (-m)"
            ));
        }
        lines.join("\n")
    }
}

/// Seconds since 1970 by a clock that does not jump while this program runs: a session must not end
/// because this machine's clock is corrected between the reading and the writing of its deadline.
fn now() -> u64 {
    static STARTED: LazyLock<(Instant, u64)> = LazyLock::new(|| (Instant::now(), unix_s()));
    STARTED.1 + STARTED.0.elapsed().as_secs()
}

/// Splits a listing into batches that are small enough to hold their values in memory.
fn batches(listed: &[ListedItem]) -> impl Iterator<Item = &[ListedItem]> {
    let mut rest = listed;
    std::iter::from_fn(move || {
        let mut len = 0;
        let fits = |item: &&ListedItem| {
            len += item.len;
            len <= BATCH_LEN
        };
        let count = rest.iter().take(BATCH_COUNT).take_while(fits).count().max(1);
        let (batch, others) = rest.split_at_checked(count)?;
        rest = others;
        Some(batch)
    })
}

const UNNAMED: &str =
    "this version of the server cannot be asked for long keys with spaces or control bytes";
/// Requests that are sent before their replies are read.
const BATCH_COUNT: usize = 500;
const BATCH_LEN: usize = 4 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_bounded_and_complete() {
        let listed = |len| ListedItem { key: b"k".to_vec(), len, ends_at: None, cas: 1 };
        let lens = [10, BATCH_LEN, BATCH_LEN + 1, 1, 2].map(listed);
        let counts: Vec<usize> = batches(&lens).map(<[ListedItem]>::len).collect();
        assert_eq!(counts, [1, 1, 1, 2]);
        let many = vec![listed(1); BATCH_COUNT + 1];
        assert_eq!(batches(&many).map(<[ListedItem]>::len).collect::<Vec<_>>(), [BATCH_COUNT, 1]);
        assert_eq!(batches(&[]).count(), 0);
    }
}
