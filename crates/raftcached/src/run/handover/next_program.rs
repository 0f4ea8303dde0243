//! Finds out which sockets the program that systemd starts next can take.
//!
//! Sockets that no process takes stay open in systemd. Their clients would wait for ever, and the
//! new process could not bind its addresses.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

/// The sockets that a program takes from systemd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Takes {
    /// Version 0.1, or a program that does not run.
    Nothing,
    /// Version 0.2.
    SingleSockets,
    Parcels,
}

/// Asks the file from which this process was started, if that file has been replaced.
pub(super) async fn takes() -> Takes {
    let file = |path: &Path| std::fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()));
    let path = std::env::args_os().next().map(PathBuf::from).filter(|path| path.is_absolute());
    let own = Path::new("/proc/self/exe");
    let linked = || {
        let link = std::fs::read_link(own).ok()?;
        Some(PathBuf::from(link.to_str()?.trim_end_matches(" (deleted)")))
    };
    let Some(path) = path.or_else(linked).filter(|path| file(path) != file(own)) else {
        return Takes::Parcels;
    };
    if version(&ask(&path, &["--version"]).await) >= Some(FIRST_WITH_PARCELS) {
        Takes::Parcels
    } else if ask(&path, &["agent", "--help"]).await.contains("--take-over") {
        Takes::SingleSockets
    } else {
        let program = path.display();
        tracing::warn!(%program, "the installed program takes no sockets: clients must reconnect");
        Takes::Nothing
    }
}

/// The output of a program; empty if it does not run or does not end in time.
async fn ask(program: &Path, words: &[&str]) -> String {
    let mut command = tokio::process::Command::new(program);
    command.args(words).env_clear().stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(REPLY_WITHIN, command.output()).await;
    let text = output.ok().and_then(Result::ok).map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&text).into_owned()
}

/// The major and minor version in the output of `--version`.
fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split_whitespace().nth(1)?.split('.').map(|part| part.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}

const FIRST_WITH_PARCELS: (u32, u32) = (0, 3);
/// Clients are still served meanwhile.
const REPLY_WITHIN: Duration = Duration::from_secs(3);
