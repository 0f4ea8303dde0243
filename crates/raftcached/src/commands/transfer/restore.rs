//! `raftcached restore`: verifies a backup, and stores its items where their keys are free.

mod samples;

use std::fs::File;
use std::io::{self, IsTerminal as _, Seek as _, SeekFrom};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, ensure};

use self::samples::Samples;
use super::access::Target;
use super::disk::GuardedFile;
use super::file::{self, Contents, Reader};
use super::pace::Pace;
use super::server::{Server, Stored};
use super::tally::Tally;
use super::{BATCH_COUNT, Item, now};
use crate::commands::progress::{Progress, catch_termination, is_interrupted, signal_status};
use crate::streams::{print_error, print_line};

/// Options of `restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreOptions {
    /// File that `raftcached backup` has created, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Only verify the file and count its items; needs no cluster
    #[arg(long)]
    check: bool,

    /// Directory for the temporary copy of a backup that comes from a pipe
    ///
    /// The default is $TMPDIR, /var/tmp or /tmp.
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    target: Target,
}

pub(crate) fn run(options: &RestoreOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    let (input, name) = if options.file == Path::new("-") {
        (File::from(io::stdin().as_fd().try_clone_to_owned()?), "standard input".to_owned())
    } else {
        (file::open(&options.file)?, options.file.display().to_string())
    };
    ensure!(!input.is_terminal(), "{name} is a terminal: redirect it, or name a file");
    if options.check {
        let Contents { count, live } = Reader::new(input, &name)?.check(Pace::default())?;
        print_line(format_args!("{name} is intact: {count} items, of which {live} are unexpired"));
        return Ok(0);
    }
    let mut input = rewindable(input, &name, options)?;
    // Check the whole file first, so that a damaged file changes nothing.
    let start = input.stream_position()?;
    let contents = Reader::new(&mut input, &name)?.check(Pace::default())?;
    input.seek(SeekFrom::Start(start))?;
    let mut progress = Progress::new(contents.count, "restored");
    catch_termination()?;
    let mut server = Server::open_target(&options.target.access())?;
    print_error(format_args!("writing to {}", server.name));
    server.announce("restore")?;
    let before = server.stats()?;
    let (mut tally, mut samples) = (Tally::default(), Samples::default());
    let (mut batch, mut len) = (Vec::new(), 0);
    let mut reader = Reader::new(input, &name)?;
    while let Some(item) = reader.next()?
        && !is_interrupted()
    {
        len += item.value.len();
        batch.push(item);
        if BATCH_COUNT <= batch.len() || WRITE_LEN <= len {
            progress.add(batch.len());
            restore_batch(&mut server, &mut batch, &mut tally, &mut samples)?;
            len = 0;
        }
    }
    restore_batch(&mut server, &mut batch, &mut tally, &mut samples)?;
    tally.evicted = server.stats()?.evictions_since(&before);
    tally.shortened = server.shortened;
    print_line(format_args!("{}", tally.text("restored", began.elapsed())));
    if tally.stored != 0 {
        print_error(format_args!(
            "warning: logouts and deletes since the backup are undone; {} of the restored items \
             look like sessions",
            tally.sessions
        ));
    }
    if contents.count == 0 {
        print_error(format_args!("warning: {name} is empty: choose a backup from before the loss"));
    }
    // Evictions take samples too, and the report has named them.
    if tally.evicted == 0 {
        // Users may have deleted all samples, so their loss does not decide the exit status.
        let unchecked = |error| vec![format!("cannot check the restored items: {error:#}")];
        for loss in samples.losses(&mut server).unwrap_or_else(unchecked) {
            print_error(format_args!("warning: {loss}"));
        }
    }
    if let Some(status) = signal_status() {
        print_error(format_args!("interrupted: to restore the other items, run the command again"));
        return Ok(status);
    }
    Ok(tally.status())
}

/// Copies a pipe into a private file, because a backup is read twice.
fn rewindable(
    mut input: File,
    name: &str,
    options: &RestoreOptions,
) -> anyhow::Result<GuardedFile> {
    if input.stream_position().is_ok() {
        return Ok(GuardedFile::new(input, &[])?);
    }
    // This also reports a wrong address before a long download.
    let admins = Server::open_target(&options.target.access())?.local_admins();
    let mut copy = GuardedFile::temporary(options.spool_dir.as_deref(), &admins)?;
    io::copy(&mut input, &mut copy)
        .with_context(|| format!("cannot copy {name} to a temporary file (see --spool-dir)"))?;
    copy.rewind()?;
    Ok(copy)
}

fn restore_batch(
    server: &mut Server,
    batch: &mut Vec<Item>,
    tally: &mut Tally,
    samples: &mut Samples,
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
    for (item, stored) in batch.iter().zip(&stored) {
        tally.count(&item.key, stored);
        if let Stored::Done(cas) = stored {
            tally.sessions += u64::from(engine::is_session(&item.key, item.value.len(), false));
            samples.note(item, *cas);
        }
    }
    batch.clear();
    Ok(())
}

/// The bytes of the writes that are sent before their replies are read.
const WRITE_LEN: usize = 4 * 1024 * 1024;
