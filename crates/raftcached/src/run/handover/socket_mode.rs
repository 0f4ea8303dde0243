//! Applies `-a` to an inherited Unix socket, and to the clients that connected under its old mode.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use frontend::{ClientState, OpenConnection};
use nix::sys::socket::{getsockopt, sockopt};
use replication::LocalUser;
use socket2::{SockRef, Socket};

/// A socket file to which some users can no longer connect.
pub(super) struct Narrowed {
    path: Box<Path>,
    file: fs::Metadata,
}

impl Narrowed {
    /// Gives the file its mode; `None` if everybody who could connect still can.
    pub(super) fn by_setting(path: &Path, mode: u32) -> io::Result<Option<Self>> {
        let old = fs::metadata(path)?.mode() & 0o7777;
        if old == mode {
            return Ok(None);
        }
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        let narrowed = Self { path: path.into(), file: fs::metadata(path)? };
        Ok((old & !mode & 0o222 != 0).then_some(narrowed))
    }

    /// Accepts the clients that wait at `listener`, because they connected under the old mode.
    pub(super) fn waiting(&self, listener: &Socket) -> Vec<OpenConnection> {
        let accept = || listener.accept().ok().map(|(socket, _)| socket.into());
        let accepted = std::iter::from_fn(|| self.is_of(listener).then(accept)?);
        accepted.map(|socket| OpenConnection { socket, client: ClientState::default() }).collect()
    }

    /// Whether a connection must be closed. A client that is admitted through a supplementary group
    /// or an ACL has to reconnect, because a socket names only its user and primary group.
    pub(super) fn excludes(&self, connection: &OpenConnection) -> bool {
        if !self.is_of(&SockRef::from(&connection.socket)) {
            return false;
        }
        !getsockopt(&connection.socket, sockopt::PeerCredentials).is_ok_and(|client| {
            let write_bits = if client.uid() == self.file.uid() {
                0o200
            } else if client.gid() == self.file.gid() {
                0o020
            } else {
                0o022
            };
            self.file.mode() & write_bits == write_bits
                || (client.uid() == 0 && LocalUser::is_own_process(0, client.pid()))
        })
    }

    fn is_of(&self, socket: &Socket) -> bool {
        socket.local_addr().is_ok_and(|address| address.as_pathname() == Some(&self.path))
    }
}
