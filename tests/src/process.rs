//! One server process, which does not outlive the test.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::Duration;
use std::{env, io};

use anyhow::{Context, Result, bail, ensure};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::hosts::Namespace;
use crate::{binary, free_port, wait_for};

/// A running server, its stdout and stderr appended to a file. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

/// The memory use of a process, from `/proc/PID/status`.
#[derive(Debug, Clone, Copy)]
pub struct Resources {
    /// Resident size now, in bytes.
    pub resident: u64,
    /// Largest resident size so far, in bytes.
    pub resident_max: u64,
}

impl Process {
    /// Starts a command, whose words are separated by blanks alone; what it prints is appended to
    /// `log`.
    ///
    /// # Errors
    ///
    /// When the program cannot be started or the file not be opened.
    pub fn start(command: &str, log: &Path) -> Result<Self> {
        let mut words = command.split_whitespace();
        Self::spawn(words.next().unwrap_or_default(), words, log)
    }

    /// Starts a node of the binary under test, with free ports for clients, peers and admins,
    /// beside those of a [`Fleet`](crate::Fleet).
    ///
    /// # Errors
    ///
    /// As [`Self::start`].
    pub fn start_node(name: &str, options: &str, log: &Path) -> Result<Self> {
        let [client, peer, admin] = [free_port()?, free_port()?, free_port()?];
        let command = format!(
            "{} server --name {name} -l 127.0.0.1 -p {client} --peer-listen 127.0.0.1:{peer} \
--admin-listen 127.0.0.1:{admin} {options}",
            binary()?.display()
        );
        Self::start(&command, log)
    }

    /// As [`Self::start`], for words with blanks in them.
    ///
    /// The environment is the test's own without `RAFTCACHED_*`, which would be options.
    ///
    /// # Errors
    ///
    /// When the program cannot be started or the file not be opened.
    pub fn spawn(
        program: impl AsRef<OsStr>,
        args: impl IntoIterator<Item = impl AsRef<OsStr>>,
        log: &Path,
    ) -> Result<Self> {
        Self::launch(Command::new(program).args(args), log)
    }

    /// As [`Self::spawn`], with the program, arguments and working directory of `template`.
    ///
    /// # Errors
    ///
    /// When the program cannot be started or the file not be opened.
    pub fn launch(template: &Command, log: &Path) -> Result<Self> {
        let (program, args) = (template.get_program(), template.get_args());
        let out = File::options().create(true).append(true).open(log)?;
        let mut command = guarded(program);
        command.args(args).stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        if let Some(dir) = template.get_current_dir() {
            command.current_dir(dir);
        }
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().starts_with("RAFTCACHED_") {
                command.env_remove(name);
            }
        }
        let child = spawn_for_life(command).with_context(|| format!("starting {program:?}"))?;
        Ok(Self { child, log: log.to_owned() })
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// `kill -9`; returns once the process is gone and its sockets are closed.
    ///
    /// # Errors
    ///
    /// When the process cannot be killed or waited for.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(|_| ())
    }

    /// Sends `signal`.
    ///
    /// # Errors
    ///
    /// When the process is gone.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if let Some(status) = self.child.try_wait()? {
            bail!("process {} has ended: {status}", self.id());
        }
        let pid = Pid::from_raw(i32::try_from(self.id())?);
        kill(pid, signal).with_context(|| format!("{signal} to process {pid}"))
    }

    /// How the process ended, or `None` while it runs.
    ///
    /// # Errors
    ///
    /// When the system cannot report the status.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Waits for the process to end by itself.
    ///
    /// # Errors
    ///
    /// When the process still runs after `within`.
    pub fn wait(&mut self, within: Duration) -> Result<ExitStatus> {
        let id = self.id();
        wait_for("the process to end", within, || {
            self.child.try_wait()?.with_context(|| format!("process {id} still runs"))
        })
    }

    /// Polls `is_ready` until it returns true. `state` completes "the process is ...".
    ///
    /// # Errors
    ///
    /// When the process ends first, or a minute passes. The message has the process's output.
    pub fn wait_until(
        &mut self,
        state: &str,
        mut is_ready: impl FnMut(&Self) -> bool,
    ) -> Result<()> {
        let ended = wait_for("the process", Duration::from_secs(60), || {
            let ended = self.ended()?;
            ensure!(ended.is_some() || is_ready(self), "it is not {state}:\n{}", self.output()?);
            Ok(ended)
        })?;
        let Some(status) = ended else { return Ok(()) };
        bail!("the process ended before it was {state}, with {status}:\n{}", self.output()?)
    }

    /// Everything that the process has printed.
    ///
    /// # Errors
    ///
    /// When the file cannot be read.
    pub fn output(&self) -> Result<String> {
        let bytes = fs::read(&self.log).with_context(|| format!("reading {:?}", self.log))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The memory use of the process.
    ///
    /// # Errors
    ///
    /// When the process is gone.
    pub fn resources(&self) -> Result<Resources> {
        Resources::of(self.id())
    }
}

impl Resources {
    /// The resources of any process of this machine.
    ///
    /// # Errors
    ///
    /// When the process is gone.
    pub fn of(pid: u32) -> Result<Self> {
        let path = format!("/proc/{pid}/status");
        let text = fs::read_to_string(&path).with_context(|| path.clone())?;
        let bytes = |field: &str| -> Result<u64> {
            let line = text.lines().find_map(|line| line.strip_prefix(field));
            let kib = line.and_then(|rest| rest.split_whitespace().next()).context("no VmRSS")?;
            Ok(kib.parse::<u64>()? * 1024)
        };
        Ok(Self { resident: bytes("VmRSS:")?, resident_max: bytes("VmHWM:")? })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the process has ended already.
        let _ = self.kill();
    }
}

/// A command for `program` that the kernel kills when its parent thread dies, if `setpriv`
/// (util-linux) is installed. `setpriv` sets the parent-death signal, which would need `unsafe`
/// here, and execs the program.
fn guarded(program: &OsStr) -> Command {
    static SETPRIV: OnceLock<bool> = OnceLock::new();
    let available = SETPRIV.get_or_init(|| {
        let probe = Command::new("setpriv").args(["--pdeathsig", "KILL", "--", "true"]).output();
        probe.is_ok_and(|output| output.status.success())
    });
    if !*available {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// Spawns from a thread that lives as long as this process: the parent-death signal of [`guarded`]
/// is tied to the spawning *thread*, and a test's thread may end before its cluster does. The child
/// gets the network namespace and the CPU affinity of the caller.
fn spawn_for_life(command: Command) -> Result<Child> {
    type Job = (Command, Namespace, CpuSet, Sender<Result<Child>>);
    const THIS_THREAD: Pid = Pid::from_raw(0);
    static SPAWNER: OnceLock<Mutex<Sender<Job>>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (jobs, queue): (Sender<Job>, Receiver<Job>) = channel();
        thread::spawn(move || {
            for (mut command, namespace, cores, reply) in queue {
                let child = namespace.run(|| {
                    sched_setaffinity(THIS_THREAD, &cores)?;
                    Ok(command.spawn()?)
                });
                // The send fails only if the calling thread has panicked; the child is killed then.
                if let Err(unclaimed) = reply.send(child) {
                    drop(unclaimed.0.map(|mut child| child.kill()));
                }
            }
        });
        Mutex::new(jobs)
    });
    let (reply, answer) = channel();
    let job = (command, Namespace::current()?, sched_getaffinity(THIS_THREAD)?, reply);
    spawner.lock().unwrap_or_else(PoisonError::into_inner).send(job)?;
    answer.recv()?
}
