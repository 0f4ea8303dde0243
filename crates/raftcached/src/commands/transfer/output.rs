//! The place to which a backup goes: a file that has its name only when it is complete, or a pipe.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tempfile::TempPath;

use crate::streams::print_error;

pub(super) enum Output {
    Standard,
    /// A named pipe or a character device.
    Stream,
    File {
        partial: TempPath,
        path: PathBuf,
        replaces: bool,
    },
}

impl Output {
    /// A new file has access for its owner alone. With `replaces`, an existing file stays until the
    /// new one is complete.
    pub(super) fn open(path: &Path, replaces: bool) -> anyhow::Result<(Self, File)> {
        let failed = || format!("cannot create {}", path.display());
        let standard = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let is_standard = |it: Metadata| {
            standard.metadata().is_ok_and(|out| (out.dev(), out.ino()) == (it.dev(), it.ino()))
        };
        if path == Path::new("-") || path.metadata().is_ok_and(is_standard) {
            ensure!(!standard.is_terminal(), "standard output is a terminal: redirect it");
            if standard.metadata()?.is_file()
                && let Err(error) = standard.set_permissions(Permissions::from_mode(0o600))
            {
                // The shell has created the file, perhaps as another user or on a FUSE mount.
                print_error(format_args!(
                    "warning: cannot keep others from reading the file: {error}"
                ));
            }
            return Ok((Self::Standard, standard));
        }
        match path.metadata().map(|it| it.file_type()) {
            Ok(kind) if kind.is_fifo() || kind.is_char_device() => {
                let stream = File::options().write(true).open(path).with_context(failed)?;
                ensure!(!stream.is_terminal(), "{} is a terminal: name a file", path.display());
                return Ok((Self::Stream, stream));
            }
            Ok(kind) => {
                let path = path.display();
                ensure!(kind.is_file(), "{path} is not a file: for a directory, use --dir");
                ensure!(replaces, "{path} exists already: to replace it, add --replace");
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // This includes loops, and links that the kernel refuses to follow.
            Err(error) => return Err(error).with_context(failed),
        }
        let follow = |link: &PathBuf| Some(directory_of(link).join(link.read_link().ok()?));
        let chain = std::iter::successors(Some(path.to_owned()), follow);
        let path = chain.take(LINKS_MAX + 1).last().with_context(failed)?;
        remove_abandoned(directory_of(&path));
        let file = tempfile::Builder::new().prefix(PARTIAL_PREFIX).tempfile_in(directory_of(&path));
        let (file, partial) = file.with_context(failed)?.into_parts();
        // The lock tells `remove_abandoned` that the file is in use. Where a file system has no
        // locks, that function removes nothing.
        let _ = file.try_lock();
        Ok((Self::File { partial, path, replaces }, file))
    }

    /// The path that the complete file will have; `None` for a stream.
    pub(super) fn path(&self) -> Option<&Path> {
        if let Self::File { path, .. } = self { Some(path) } else { None }
    }

    /// Gives a complete, synced file its name.
    pub(super) fn publish(self) -> anyhow::Result<()> {
        let Self::File { partial, path, replaces } = self else { return Ok(()) };
        let unsaved = || format!("cannot write {}", path.display());
        let named = if replaces { partial.persist(&path) } else { persist_new(partial, &path) };
        named.with_context(unsaved)?;
        replication::sync_parent(&path).with_context(unsaved)
    }
}

/// Renames `partial`, unless `path` exists. Mounts of object stores have neither an exclusive
/// rename nor hard links, so there the check and the rename are two steps.
fn persist_new(partial: TempPath, path: &Path) -> Result<(), tempfile::PathPersistError> {
    partial.persist_noclobber(path).or_else(|failed| {
        let is_free = failed.error.kind() != io::ErrorKind::AlreadyExists
            && path.symlink_metadata().is_err_and(|it| it.kind() == io::ErrorKind::NotFound);
        if is_free { failed.path.persist(path) } else { Err(failed) }
    })
}

/// The directory that holds `path`.
pub(super) fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Removes the partial files of backups that were killed, so that they cannot fill the disk.
fn remove_abandoned(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        // An empty file may be new, and not locked yet.
        if entry.file_name().to_string_lossy().starts_with(PARTIAL_PREFIX)
            && entry.metadata().is_ok_and(|it| it.is_file() && it.len() != 0)
            && File::options().write(true).open(entry.path()).is_ok_and(|it| it.try_lock().is_ok())
        {
            // The next backup tries again.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

const PARTIAL_PREFIX: &str = ".raftcached-partial-";
/// The limit of Linux.
const LINKS_MAX: usize = 40;

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn only_partial_files_without_a_writer_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let (output, mut file) = Output::open(&directory.path().join("items"), false).unwrap();
        file.write_all(b"items").unwrap();
        let abandoned = directory.path().join(format!("{PARTIAL_PREFIX}killed"));
        std::fs::write(&abandoned, "items").unwrap();
        remove_abandoned(directory.path());
        assert!(!abandoned.exists());
        output.publish().unwrap();
    }

    #[test]
    fn a_link_is_followed_even_before_its_file_exists() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("latest");
        std::os::unix::fs::symlink("items", &link).unwrap();
        for (text, replaces) in [("first", false), ("second", true)] {
            let (output, mut file) = Output::open(&link, replaces).unwrap();
            file.write_all(text.as_bytes()).unwrap();
            output.publish().unwrap();
            assert_eq!(std::fs::read_to_string(directory.path().join("items")).unwrap(), text);
        }
        let refused = Output::open(&link, false).err().unwrap().to_string();
        assert!(refused.ends_with("exists already: to replace it, add --replace"), "{refused}");
    }
}
