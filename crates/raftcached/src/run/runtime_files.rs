//! Small files by which scripts find a node: its process id, its ports.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

/// The file of `-P`, which is removed on drop.
#[derive(Debug)]
pub(crate) struct Pidfile {
    path: PathBuf,
    text: String,
    replaced: Option<String>,
}

impl Pidfile {
    /// Writes the id of this process. The file is never seen half written.
    ///
    /// # Errors
    ///
    /// The error of the system, with the file's name.
    pub(crate) fn write(path: &Path) -> anyhow::Result<Self> {
        let text = format!("{}\n", std::process::id());
        let what = || format!("-P (--pidfile) {}", path.display());
        let replaced = read_pid(path).map(|pid| format!("{pid}\n"));
        replace(path, ".tmp", &text).with_context(what)?;
        Ok(Self { path: path.to_owned(), text, replaced })
    }

    /// Gives the file back to the process that this one has failed to replace.
    pub(crate) fn restore(&self) {
        if let Some(text) = &self.replaced {
            let _ = replace(&self.path, ".tmp", text);
        }
    }
}

/// Reads only a regular file, because a named pipe would block.
fn read_pid(path: &Path) -> Option<u32> {
    std::fs::symlink_metadata(path).ok().filter(std::fs::Metadata::is_file)?;
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}

impl Drop for Pidfile {
    fn drop(&mut self) {
        // A successor may have written its own process id to the file.
        if std::fs::read_to_string(&self.path).is_ok_and(|text| text == self.text) {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Writes the ports that clients can connect to into the file that `MEMCACHED_PORT_FILENAME` names,
/// if it names one.
///
/// # Errors
///
/// The error of the system, with the file's name.
pub(crate) fn write_ports(tcp: &[SocketAddr], udp: &[SocketAddr]) -> anyhow::Result<()> {
    let Some(path) = std::env::var_os("MEMCACHED_PORT_FILENAME") else { return Ok(()) };
    let path = PathBuf::from(path);
    let what = || format!("MEMCACHED_PORT_FILENAME {}", path.display());
    replace(&path, ".lck", &ports(tcp, udp)).with_context(what)
}

/// Puts a file with `text` at `path`. It is never seen half written.
///
/// Follows no link: the folder may belong to a user who would like root to overwrite another file.
fn replace(path: &Path, suffix: &str, text: &str) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(suffix);
    match std::fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let written = File::create_new(&new)?.write_all(text.as_bytes());
    written
        .and_then(|()| std::fs::rename(&new, path))
        .inspect_err(|_| drop(std::fs::remove_file(&new)))
}

fn ports(tcp: &[SocketAddr], udp: &[SocketAddr]) -> String {
    let mut text = String::new();
    for (transport, addresses) in [("TCP", tcp), ("UDP", udp)] {
        for address in addresses {
            let family = if address.is_ipv4() { "INET" } else { "INET6" };
            // Writing to a string does not fail.
            let _ = writeln!(text, "{transport} {family}: {}", address.port());
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pidfile_is_removed_by_its_own_process_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pid");
        let pidfile = Pidfile::write(&path).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text, format!("{}\n", std::process::id()));
        assert!(!dir.path().join("pid.tmp").exists());
        drop(pidfile);
        assert!(!path.exists());

        // A file of another user, and a link to it under the name that is written first.
        let other = dir.path().join("other");
        std::fs::write(&other, "precious").unwrap();
        std::os::unix::fs::symlink(&other, dir.path().join("pid.tmp")).unwrap();
        let pidfile = Pidfile::write(&path).unwrap();
        assert_eq!(std::fs::read_to_string(&other).unwrap(), "precious");
        std::fs::write(&path, "1\n").unwrap();
        drop(pidfile);
        assert!(path.exists(), "another process's");
    }

    #[test]
    fn ports_are_listed_as_memcached_does() {
        let tcp = ["127.0.0.1:11211", "[::1]:11211"].map(|address| address.parse().unwrap());
        let udp = ["127.0.0.1:7"].map(|address| address.parse().unwrap());
        let want = "TCP INET: 11211\nTCP INET6: 11211\nUDP INET: 7\n";
        assert_eq!(ports(&tcp, &udp), want);
    }
}
