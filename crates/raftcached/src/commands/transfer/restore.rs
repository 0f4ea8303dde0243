//! `raftcached restore`: verifies a backup, and stores its items where their keys are free.

mod logouts;
mod samples;

use std::fs::File;
use std::io::{self, IsTerminal as _, Seek as _, SeekFrom};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, ensure};

use self::logouts::Logouts;
use self::samples::Samples;
use super::access::Target;
use super::batch::Room;
use super::disk::GuardedFile;
use super::file::{self, Contents, Reader};
use super::pace::Pace;
use super::server::{Condition, Server, Stored};
use super::tally::Tally;
use super::{Item, now};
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

    /// Also restore the items that applications have deleted, which undoes logouts
    #[arg(long)]
    all: bool,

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
    let written_s = input.metadata().ok().filter(|it| it.is_file()).map(|it| it.mtime());
    let written_s = written_s.and_then(|seconds| u64::try_from(seconds).ok()).unwrap_or_else(now);
    let written_at = engine::UnixMillis((written_s + 1).saturating_mul(1000));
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
    let (has_history, logouts) = (server.has_history()?, (!options.all).then(Logouts::default));
    let (tally, samples) = Default::default();
    let mut restore = Restore { server, has_history, logouts, tally, samples, live_sessions: 0 };
    restore.pass(Reader::new(&mut input, &name)?, |_| true, &mut progress)?;
    let mut logouts = restore.logouts.take();
    let lost = logouts.as_mut().map(|it| it.take_mass_loss(restore.live_sessions));
    if let Some(lost) = lost.filter(|lost| !lost.is_empty()) {
        input.seek(SeekFrom::Start(start))?;
        let mut progress = Progress::new(lost.len(), "restored");
        restore.pass(Reader::new(input, &name)?, |place| lost.contains(&place), &mut progress)?;
    }
    let Restore { mut server, mut tally, samples, .. } = restore;
    tally.evicted = server.stats()?.evictions_since(&before);
    tally.shortened = server.shortened;
    print_line(format_args!("{}", tally.text("restored", began.elapsed())));
    logouts
        .iter()
        .flat_map(Logouts::count_lines)
        .for_each(|line| print_line(format_args!("{line}")));
    let undone = || Some("warning: logouts and deletes since the backup are undone".to_owned());
    let history = logouts.as_ref().map_or_else(undone, |it| it.history_line(written_at));
    if let Some(line) = history.filter(|_| tally.stored != 0) {
        print_error(format_args!("{line}"));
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

/// A restore in progress.
struct Restore {
    server: Server,
    has_history: bool,
    /// `None` if every item is to be restored.
    logouts: Option<Logouts>,
    tally: Tally,
    samples: Samples,
    /// The unexpired sessions that have been read.
    live_sessions: u64,
}

impl Restore {
    /// Restores the items of a backup whose places are `wanted`.
    fn pass(
        &mut self,
        mut reader: Reader<impl io::Read>,
        wanted: impl Fn(u64) -> bool,
        progress: &mut Progress,
    ) -> anyhow::Result<()> {
        let (mut places, mut batch, mut len) = (Vec::new(), Vec::new(), 0);
        let mut room = Room::BATCH;
        for place in 0.. {
            let next = reader.next()?.filter(|_| !is_interrupted());
            if next.as_ref().is_none_or(|item| !room.fits(&item.key)) || WRITE_LEN <= len {
                progress.add(batch.len());
                self.store(&places, &batch).with_context(|| {
                    let stored = self.tally.stored;
                    format!(
                        "stopped after {stored} items; to restore the others, run the command again"
                    )
                })?;
                (places, batch, len, room) = (Vec::new(), Vec::new(), 0, Room::BATCH);
            }
            match next {
                None => break,
                Some(_) if !wanted(place) => {}
                Some(item) if item.ends_at.is_some_and(|at| at <= now()) => {
                    self.tally.expired += 1;
                    progress.add(1);
                }
                Some(item) => {
                    (len, room) = (len + item.value.len(), room.without(&item.key));
                    places.push(place);
                    batch.push(item);
                }
            }
        }
        Ok(())
    }

    fn store(&mut self, places: &[u64], batch: &[Item]) -> anyhow::Result<()> {
        let Self { server, logouts, tally, .. } = self;
        let guess = server.guess.clone();
        let is_session = |item: &Item| guess.is_session(&item.key, item.value.len());
        self.live_sessions += batch.iter().filter(|item| is_session(item)).count() as u64;
        // A key that is free can have no later logout than the one that the history knows now.
        let free = places.iter().zip(batch).zip(server.are_free(batch)?);
        let mut free: Vec<_> = free.filter_map(|(item, is_free)| is_free.then_some(item)).collect();
        tally.kept += (batch.len() - free.len()) as u64;
        if let Some(logouts) = logouts {
            let keys: Vec<_> = free.iter().map(|(_, item)| item.key.as_slice()).collect();
            let endings = if self.has_history { server.endings(&keys)? } else { Vec::new() };
            let mut endings = endings.into_iter();
            free.retain(|(place, item)| {
                !logouts.skips(**place, is_session(item), endings.next().unwrap_or_default())
            });
        }
        let writes: Vec<_> = free.into_iter().map(|(_, item)| (item, Condition::Absent)).collect();
        for ((item, _), stored) in writes.iter().zip(server.write(&writes)?) {
            tally.count(&item.key, &stored);
            if let Stored::Done(cas) = stored {
                self.samples.note(item, cas);
            }
        }
        Ok(())
    }
}

/// The bytes of the writes that are sent before their replies are read.
const WRITE_LEN: usize = 4 * 1024 * 1024;
