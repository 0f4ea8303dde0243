//! `raftcached delete`: lists the keys with a prefix, and then deletes them, as a client does.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};

use super::access::Target;
use super::cluster::Cluster;
use super::disk::GuardedFile;
use super::listing::{Filter, Gaps};
use super::server::Server;
use super::spool::Spool;
use crate::commands::progress::{Progress, catch_termination, is_interrupted, signal_status};
use crate::streams::{print_error, print_line};

/// Options of `delete`.
#[derive(Debug, clap::Args)]
pub(crate) struct DeleteOptions {
    /// Delete the keys that begin with this literal text; may be repeated
    #[arg(long, value_name = "TEXT", required = true, value_parser = prefix)]
    prefix: Vec<String>,

    /// Delete only keys that also end with this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    suffix: Option<String>,

    /// Keep the keys that begin with this text, which must exist; may be repeated
    #[arg(long, value_name = "TEXT", value_parser = prefix)]
    except: Vec<String>,

    /// Redis database; memcached clients use 0
    #[arg(short = 'n', long, value_name = "NUMBER", default_value_t = 0)]
    #[arg(value_parser = clap::value_parser!(u8).range(..16))]
    database: u8,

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

fn prefix(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("an empty prefix would match all keys") } else { Ok(text.to_owned()) }
}

pub(crate) fn run(options: &DeleteOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    let mut cluster = Cluster::open(options.target.access())?;
    print_error(format_args!("listing database {} of {}", options.database, cluster.server.name));
    cluster.server.warn_of_unmoved("deleted");
    if !options.dry_run {
        catch_termination()?;
    }
    let listed = list(&mut cluster.server, options);
    if let Some(status) = signal_status() {
        print_error(format_args!("interrupted: nothing was deleted"));
        return Ok(status);
    }
    let (mut keys, gaps) = listed.context("nothing was deleted")?;
    let mut count = 0;
    if options.dry_run {
        keys.for_each(|item| {
            print_line(format_args!("{}", name_of(&item.key).escape_ascii()));
            count += 1;
            Ok(())
        })?;
        print_line(format_args!("{count} items would be deleted"));
    } else {
        cluster.retry(|server| server.announce("delete"))?;
        let outcome = delete(&mut cluster, &mut keys, &mut count);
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

fn list(server: &mut Server, options: &DeleteOptions) -> anyhow::Result<(Spool, Gaps)> {
    let file = GuardedFile::temporary(options.spool_dir.as_deref(), &server.local_admins())?;
    let mut keys = Spool::new(file, server.stats()?.item_count);
    let mut unused: Vec<_> = options.except.iter().collect();
    let filter = Filter { database: vec![options.database], prefix: options.prefix.clone() };
    let mut sessions = 0;
    let gaps = server.list(&filter, |item| {
        ensure!(!is_interrupted(), "interrupted");
        let keeps = |except: &String| name_of(&item.key).starts_with(except.as_bytes());
        unused.retain(|except| !keeps(except));
        let has_suffix = options.suffix.iter().all(|it| item.key.ends_with(it.as_bytes()));
        if !has_suffix || options.except.iter().any(keeps) {
            return Ok(());
        }
        let head_len = usize::try_from(engine::item_len(item.key.len(), 0, 0))?;
        let value_len = item.len.saturating_sub(head_len);
        sessions += u64::from(engine::is_session(&item.key, value_len, false));
        keys.push(&item)
    })?;
    // A typo would delete the sessions that the option is meant to keep.
    if let Some(except) = unused.first().filter(|_| keys.count != 0) {
        bail!("--except {except:?} keeps no key: give the keys' whole beginning, or leave it out");
    }
    if sessions != 0 {
        print_error(format_args!(
            "warning: {sessions} of the selected items look like sessions: deleting them logs \
             their users out; --except keeps them"
        ));
    }
    Ok((keys, gaps))
}

/// Adds to `count` the keys that are known to be gone.
fn delete(cluster: &mut Cluster, keys: &mut Spool, count: &mut usize) -> anyhow::Result<()> {
    let mut progress = Progress::new(keys.count, "deleted");
    super::reader::for_each_batch(keys, &super::order::ALL, usize::MAX, |batch| {
        ensure!(!is_interrupted(), "interrupted");
        let deletes: Vec<_> = batch.iter().map(|item| (item.key.as_slice(), None)).collect();
        cluster.retry(|server| server.delete(&deletes))?;
        *count += batch.len();
        progress.add(batch.len());
        Ok(())
    })
}

/// The key as the clients of its database know it.
fn name_of(key: &[u8]) -> &[u8] {
    engine::Database::split(key).1
}
