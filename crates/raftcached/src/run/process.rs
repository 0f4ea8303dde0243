//! Prepares the process before it serves clients: limits, user, background.
//!
//! # Source
//!
//! The order is that of memcached's `main`: raise the limits as the starting user, become the user
//! of `-u`, then open all files and addresses, so that a directory which that user cannot write is
//! noticed at the start.

use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context as _;
use nix::errno::Errno;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use nix::unistd::{User, execv, geteuid, getuid, setgid, setgroups, setuid};

use crate::config::{Config, Process};
use crate::failure::Failure;
use crate::run::runtime_files::Pidfile;
use crate::streams;

/// Sets the soft core limit to 0, because a core has sessions, passwords and keys. The hard limit
/// stays, so that `-r` can raise the soft one again.
pub(crate) fn disable_core_dumps() {
    // Lowering a limit fails only in a sandbox that forbids the call.
    let limits = getrlimit(Resource::RLIMIT_CORE);
    let _ = limits.and_then(|(_, hard)| setrlimit(Resource::RLIMIT_CORE, 0, hard));
}

/// Raises the resource limits, and switches to the user of `-u` if started as root.
///
/// # Errors
///
/// If the system refuses an option, root needs `-u` and has none (exit status 64), or the user does
/// not exist (67).
pub(crate) fn prepare(process: &Process, connections_max: usize) -> Result<(), Failure> {
    if process.core_files {
        raise_core_limit().map_err(Failure::system)?;
    }
    raise_descriptor_limit(connections_max).map_err(Failure::system)?;
    if !getuid().is_root() && !geteuid().is_root() {
        return Ok(());
    }
    // An unprivileged user needs this limit to raise the priority of the raft thread.
    if let Err(error) = setrlimit(Resource::RLIMIT_NICE, NICE_LIMIT, NICE_LIMIT) {
        tracing::info!(target: "details", %error, "cannot let this node raise its priority");
    }
    match &process.user {
        Some(user) => become_user(user),
        None if process.root_needs_user => Err(Failure::bad_option(anyhow::anyhow!(
            "can't run as root without the -u switch: give -u USER, or -u root to stay root"
        ))),
        None => Ok(()),
    }
}

/// Daemonizes: a child continues in a new session, and the parent exits with 0. The process must
/// have no other thread than that of its log, because `fork` copies only the calling thread.
fn into_background(stderr_stays: bool) -> anyhow::Result<()> {
    // Keep the working directory, because paths on the command line may be relative.
    streams::across_fork(|| nix::unistd::daemon(true, stderr_stays)).context("-d (--daemon)")
}

/// Re-executes the running program with the arguments `words`, even if its file has been replaced.
/// Returns only on failure.
pub(crate) fn execute_again(words: impl IntoIterator<Item = OsString>) -> anyhow::Error {
    let own_name = std::env::args_os().next().unwrap_or_else(|| "raftcached".into());
    let words = words.into_iter().filter(|word| word != AGAIN).chain([AGAIN.into()]);
    let words = std::iter::once(own_name).chain(words).map(|word| CString::new(word.as_bytes()));
    streams::flush();
    // `Command::exec` would first make SIGPIPE fatal again, while other threads still write to
    // connections that peers have closed.
    let executed = words.collect::<Result<Vec<_>, _>>().map_err(anyhow::Error::from);
    let executed = executed.and_then(|words| execv(c"/proc/self/exe", &words).map_err(Into::into));
    let Err(error) = executed;
    error.context("cannot execute the program again")
}

/// The arguments of this process, without the option that it has given itself for one restart.
pub(crate) fn original_args() -> Vec<OsString> {
    let (mut words, mut kept) = (std::env::args_os().skip(1), Vec::new());
    while let Some(word) = words.next() {
        if word == BEGIN_FROM {
            words.next();
        } else {
            kept.push(word);
        }
    }
    kept
}

pub(crate) const BEGIN_FROM: &str = "--begin-from";

/// Sets the process name from `argv[0]`, because the name is `exe` after [`execute_again`].
pub(crate) fn take_name() {
    let path = std::env::args_os().next().map(PathBuf::from);
    let name = path.as_deref().and_then(Path::file_name).map(|name| CString::new(name.as_bytes()));
    if let Some(Ok(name)) = name {
        // A failure is harmless, because the name is only for display.
        let _ = nix::sys::prctl::set_name(&name);
    }
}

/// Daemonizes and locks memory, as configured. Must be called after all errors in the options have
/// been reported, and before any thread but that of the log starts.
///
/// # Errors
///
/// If the system refuses a child or a thread.
pub(crate) fn settle(config: &Config) -> anyhow::Result<()> {
    if config.process.daemon {
        into_background(0 < config.verbosity)?;
    }
    if config.process.lock_memory {
        lock_memory();
    }
    if config.exit_on_stdin_eof {
        exit_on_stdin_eof()?;
    }
    Ok(())
}

/// Writes the file of `-P`, if any. Dropping the result removes the file.
pub(crate) fn write_pidfile(config: &Config) -> anyhow::Result<Option<Pidfile>> {
    config.process.pidfile.as_deref().map(Pidfile::write).transpose()
}

/// Ends the process when the other end of standard input is closed.
fn exit_on_stdin_eof() -> anyhow::Result<()> {
    let watch = || {
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        streams::flush();
        std::process::exit(0);
    };
    std::thread::Builder::new()
        .name("stdin".to_owned())
        .spawn(watch)
        .context("cannot start a thread")?;
    Ok(())
}

/// Locks all current and future memory. A failure is only a warning, as in memcached.
fn lock_memory() {
    let all = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE;
    // A page is locked when it is first used. Otherwise the system would fill the whole GiB that
    // the allocator reserves. `nix` has no name for this flag.
    let on_use = MlockAllFlags::from_bits_retain(nix::libc::MCL_ONFAULT);
    // Linux before 4.4 refuses the flag.
    if let Err(error) = mlockall(all | on_use).or_else(|_| mlockall(all)) {
        tracing::warn!("-k (--lock-memory) has no effect: {error}");
    }
}

/// Allows nice values down to -10: `RLIMIT_NICE` is 20 minus the lowest value.
const NICE_LIMIT: u64 = 30;

fn become_user(name: &str) -> Result<(), Failure> {
    let user = User::from_name(name).map_err(Failure::system)?;
    let user = user.ok_or_else(|| Failure::no_user(name))?;
    // A container may lack the right to call `setgroups`, and then has no groups to drop.
    match setgroups(&[]) {
        Ok(()) | Err(Errno::EPERM) => {}
        Err(error) => {
            let error = anyhow::Error::new(error).context("cannot give up the groups of root");
            return Err(Failure::system(error));
        }
    }
    let became = setgid(user.gid).and_then(|()| setuid(user.uid));
    became.with_context(|| format!("cannot become user {name}")).map_err(Failure::system)
}

fn raise_core_limit() -> anyhow::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_CORE).context("-r (--enable-coredumps)")?;
    let unlimited = setrlimit(Resource::RLIMIT_CORE, RLIM_INFINITY, RLIM_INFINITY);
    if unlimited.is_err() {
        setrlimit(Resource::RLIMIT_CORE, hard, hard).context("-r (--enable-coredumps)")?;
    }
    let (soft, _) = getrlimit(Resource::RLIMIT_CORE).context("-r (--enable-coredumps)")?;
    anyhow::ensure!(soft != 0, "-r (--enable-coredumps): the limit is 0 and cannot be raised");
    Ok(())
}

/// Every connection is a file descriptor, and running out of them in service is worse than not
/// starting; memcached does the same.
fn raise_descriptor_limit(connections_max: usize) -> anyhow::Result<()> {
    let (soft, hard) =
        getrlimit(Resource::RLIMIT_NOFILE).context("cannot read the limit of open files")?;
    let needed = connections_max as u64 + DESCRIPTORS_BESIDE_CLIENTS;
    // Root may raise the hard limit.
    let raised = || setrlimit(Resource::RLIMIT_NOFILE, needed, hard.max(needed));
    if needed <= soft || (hard < needed && raised().is_ok()) {
        return Ok(());
    }
    let wanted = needed.min(hard);
    setrlimit(Resource::RLIMIT_NOFILE, wanted, hard)
        .context("cannot change the limit of open files")?;
    anyhow::ensure!(
        connections_max as u64 + DESCRIPTORS_AT_LEAST <= hard,
        "-c {connections_max} needs more open files than the limit of {hard}: raise the limit \
         (ulimit -n) or lower -c",
    );
    Ok(())
}

/// This machine's clock, in seconds since 1970.
pub(crate) fn unix_s() -> u64 {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since_1970.map_or(0, |time| time.as_secs())
}

const AGAIN: &str = "--started-again";
/// Agents, nodes, their handshakes, admin connections, listeners, and a reserve.
const DESCRIPTORS_BESIDE_CLIENTS: u64 = 9216;
const DESCRIPTORS_AT_LEAST: u64 = 64;
