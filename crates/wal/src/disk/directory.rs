//! Makes changes to directories durable. A sync of a file or directory does not cover its own name.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Makes the creation, renaming or removal of `path` durable.
///
/// # Errors
///
/// The error of the disk. A directory that this user may not read, or whose file system has no
/// such sync, is skipped.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let synced = fs::File::open(parent.unwrap_or(Path::new("."))).and_then(|dir| dir.sync_all());
    let skipped = [InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported];
    synced.or_else(|error| if skipped.contains(&error.kind()) { Ok(()) } else { Err(error) })
}

/// Creates `dir` and its missing ancestors with mode 0700, and makes their names durable.
///
/// # Errors
///
/// The error of the operating system.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    let missing = dir.ancestors().take_while(|dir| !dir.exists()).count();
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // An existing directory is synced too, because its creator may not have done so.
    dir.ancestors().take(missing.max(1)).try_for_each(sync_parent)
}
