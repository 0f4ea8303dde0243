//! `raftcached delete`: lists the keys with a prefix, and then deletes them, as a client does.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};

use super::access::Target;
use super::cluster::Cluster;
use super::disk::GuardedFile;
use super::listing::{Filter, Gaps};
use super::server::Server;
use super::spool::Spool;
use crate::commands::member::Exit;
use crate::commands::progress::{Progress, catch_termination, is_interrupted, signal_status};
use crate::streams::{print_error, print_line};

/// Options of `delete`.
#[derive(Debug, clap::Args)]
pub(crate) struct DeleteOptions {
    /// Delete the keys that begin with this literal text; may be repeated
    #[arg(long, value_name = "TEXT", required_unless_present = "all", value_parser = prefix)]
    prefix: Vec<String>,

    /// Delete all keys, in all databases unless -n names one
    #[arg(long, conflicts_with = "prefix")]
    all: bool,

    /// Keep the items that are named or used like sessions, and their locks
    #[arg(long)]
    keep_sessions: bool,

    /// Delete sessions too, which logs their users out
    #[arg(long, conflicts_with = "keep_sessions")]
    end_sessions: bool,

    /// Delete only keys that also end with this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    suffix: Option<String>,

    /// Keep the keys that begin with this text, which must exist; may be repeated
    #[arg(long, value_name = "TEXT", value_parser = prefix)]
    except: Vec<String>,

    /// Redis database; memcached clients use 0 [default: 0]
    #[arg(short = 'n', long, value_name = "NUMBER")]
    #[arg(value_parser = clap::value_parser!(u8).range(..16))]
    database: Option<u8>,

    /// Only print the keys
    #[arg(long)]
    dry_run: bool,

    /// Directory for the temporary list of keys
    ///
    /// The default is $TMPDIR, /var/tmp or /tmp.
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    target: Target,
}

impl DeleteOptions {
    /// `None` stands for all.
    fn database(&self) -> Option<u8> {
        self.database.or((!self.all).then_some(0))
    }
}

fn prefix(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        Err("an empty prefix would match all keys: use --all")
    } else {
        Ok(text.to_owned())
    }
}

pub(crate) fn run(options: &DeleteOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    let mut cluster = Cluster::open(options.target.access())?;
    let scope =
        options.database().map_or("all databases".to_owned(), |it| format!("database {it}"));
    print_error(format_args!("listing {scope} of {}", cluster.server.name));
    cluster.server.warn_of_unmoved("deleted");
    if !options.dry_run {
        catch_termination()?;
    }
    let listed = list(&mut cluster.server, options).and_then(|(mut keys, gaps, sessions)| {
        let server = &mut cluster.server;
        let returned =
            if options.end_sessions { HashSet::new() } else { returned(server, &mut keys)? };
        Ok((keys, gaps, sessions, returned))
    });
    if let Some(status) = signal_status() {
        print_error(format_args!("interrupted: nothing was deleted"));
        return Ok(status);
    }
    let (mut keys, gaps, mut sessions, mut spared) = listed.context("nothing was deleted")?;
    if !options.keep_sessions {
        sessions += std::mem::take(&mut spared).len() as u64;
    }
    if engine::MASS_LOGOUT_MIN <= sessions && !options.end_sessions {
        let verdict = if options.dry_run { "warning" } else { "nothing was deleted" };
        print_error(format_args!(
            "{verdict}: {sessions} of the selected items look like sessions: to delete only the \
             others, add --keep-sessions; to log their users out, add --end-sessions"
        ));
        if !options.dry_run {
            return Ok(Exit::Unsafe as u8);
        }
    }
    let mut count = 0;
    if options.dry_run {
        keys.for_each(|item| {
            if !spared.contains(&item.key) {
                print_line(format_args!("{}", name_of(&item.key).escape_ascii()));
                count += 1;
            }
            Ok(())
        })?;
        print_line(format_args!("{count} items would be deleted"));
    } else {
        cluster.retry(|server| server.announce("delete"))?;
        let outcome = delete(&mut cluster, &mut keys, &spared, &mut count);
        print_line(format_args!("{count} items deleted in {:.1} s", began.elapsed().as_secs_f64()));
        if let Err(error) = outcome {
            print_error(format_args!("{error:#}; to delete the others, run the command again"));
            return Ok(signal_status().unwrap_or(1));
        }
    }
    if count == 0 && options.prefix.iter().any(|prefix| prefix.contains('*')) {
        print_error(format_args!("warning: a * in --prefix matches only a *"));
    }
    for line in gaps.lines("deleted") {
        print_error(format_args!("{line}"));
    }
    Ok(u8::from(!gaps.is_empty()))
}

/// Also returns the number of sessions among the keys.
fn list(server: &mut Server, options: &DeleteOptions) -> anyhow::Result<(Spool, Gaps, u64)> {
    let file = GuardedFile::temporary(options.spool_dir.as_deref(), &server.local_admins())?;
    let mut keys = Spool::new(file, server.stats()?.item_count);
    let mut unused: Vec<_> = options.except.iter().collect();
    let filter =
        Filter { database: Vec::from_iter(options.database()), prefix: options.prefix.clone() };
    let (mut sessions, guess) = (0, server.guess.clone());
    let gaps = server.list(&filter, |item| {
        ensure!(!is_interrupted(), "interrupted");
        let keeps = |except: &String| name_of(&item.key).starts_with(except.as_bytes());
        unused.retain(|except| !keeps(except));
        let has_suffix = options.suffix.iter().all(|it| item.key.ends_with(it.as_bytes()));
        let is_spared = options.keep_sessions && guess.is_part_of_session(&item.key);
        if !has_suffix || is_spared || options.except.iter().any(keeps) {
            return Ok(());
        }
        let head_len = usize::try_from(engine::item_len(item.key.len(), 0, 0))?;
        let value_len = item.len.saturating_sub(head_len);
        sessions += u64::from(guess.is_session(&item.key, value_len));
        keys.push(&item)
    })?;
    // A typo would delete the sessions that the option is meant to keep.
    if let Some(except) = unused.first().filter(|_| keys.count != 0) {
        bail!("--except {except:?} keeps no key: give the keys' whole beginning, or leave it out");
    }
    Ok((keys, gaps, sessions))
}

/// The keys that do not look like those of sessions, but whose items are used like them.
fn returned(server: &mut Server, keys: &mut Spool) -> anyhow::Result<HashSet<Vec<u8>>> {
    let mut found = HashSet::new();
    if server.has_history()? {
        super::reader::for_each_batch(keys, &super::order::ALL, usize::MAX, |batch| {
            ensure!(!is_interrupted(), "interrupted");
            let keys = batch.iter().map(|item| item.key.as_slice());
            let keys: Vec<_> = keys.filter(|key| !server.guess.is_part_of_session(key)).collect();
            let endings = server.endings(&keys)?.into_iter().zip(keys);
            found.extend(endings.filter(|(it, _)| it.is_returned).map(|(_, key)| key.to_vec()));
            Ok(())
        })?;
    }
    Ok(found)
}

/// Adds to `count` the keys that are known to be gone.
fn delete(
    cluster: &mut Cluster,
    keys: &mut Spool,
    spared: &HashSet<Vec<u8>>,
    count: &mut usize,
) -> anyhow::Result<()> {
    let mut progress = Progress::new(keys.count, "deleted");
    super::reader::for_each_batch(keys, &super::order::ALL, usize::MAX, |batch| {
        ensure!(!is_interrupted(), "interrupted");
        let keys = batch.iter().map(|item| item.key.as_slice());
        let keys: Vec<_> = keys.filter(|key| !spared.contains(*key)).collect();
        cluster.retry(|server| server.clear(&keys))?;
        *count += keys.len();
        progress.add(batch.len());
        Ok(())
    })
}

/// The key as the clients of its database know it.
fn name_of(key: &[u8]) -> &[u8] {
    engine::Database::split(key).1
}
