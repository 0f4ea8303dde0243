//! One file of fixed length, served through the kernel's FUSE protocol (`fuse(4)`).
//!
//! FUSE libraries block a thread for each request. Here, one thread holds any number of replies
//! back, so that the simulation takes little CPU time from the servers.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::fcntl::OFlag;

pub(super) struct ExportedFile {
    device: File,
    image: File,
    buffer: Vec<u8>,
}

pub(super) enum Event {
    Transfer(Transfer),
    /// Any other request, which has got its reply.
    Answered,
    Idle,
    Unmounted,
}

/// A read or write that has been carried out, and waits for its reply.
pub(super) struct Transfer {
    pub(super) is_write: bool,
    pub(super) len: u64,
    id: u64,
    reply: Vec<u8>,
}

impl ExportedFile {
    /// Shows `image` at the new path `target`.
    pub(super) fn mount(image: &Path, target: &Path) -> Result<Self> {
        let mut options = File::options();
        options.read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits());
        let device = options.open("/dev/fuse").context("opening /dev/fuse")?;
        File::create(target)?;
        let words = "-i -c -t fuse -o fd=0,rootmode=100000,user_id=0,group_id=0,allow_other disk";
        let mut mount = Command::new("mount");
        cluster_tests::run_tool(
            mount.args(words.split(' ')).arg(target).stdin(device.try_clone()?),
        )?;
        Ok(Self { device, image: options.open(image)?, buffer: vec![0; 2 * WRITE_MAX as usize] })
    }

    /// Readable when there is a request.
    pub(super) fn device(&self) -> &File {
        &self.device
    }

    pub(super) fn next(&mut self) -> Result<Event> {
        if let Err(error) = (&self.device).read(&mut self.buffer) {
            return match error.raw_os_error().map(Errno::from_raw) {
                Some(Errno::EAGAIN) => Ok(Event::Idle),
                Some(Errno::ENODEV) => Ok(Event::Unmounted),
                _ => Err(error.into()),
            };
        }
        let id = u64::from_le_bytes(self.field(8)?);
        match u32::from_le_bytes(self.field(4)?) {
            READ => return self.transfer(id, false).map(Event::Transfer),
            WRITE => return self.transfer(id, true).map(Event::Transfer),
            INIT => self.reply(id, 0, &encode(&[7, 31, 0, FLAGS, IN_FLIGHT, WRITE_MAX], 64))?,
            GETATTR => {
                let head = [VALID_SECONDS, 0, 1, super::LEN, 0, 0, 0, 0].map(u64::to_le_bytes);
                let mode_and_links = encode(&[0, 0, 0, 0o100_600, 1], 40);
                self.reply(id, 0, &[head.concat(), mode_and_links].concat())?;
            }
            OPEN => self.reply(id, 0, &[0; 16])?,
            FORGET | INTERRUPT => {}
            // The kernel then treats a sync as done: the disk has no volatile cache.
            _ => self.reply(id, -(Errno::ENOSYS as i32), &[])?,
        }
        Ok(Event::Answered)
    }

    fn transfer(&self, id: u64, is_write: bool) -> Result<Transfer> {
        let offset = u64::from_le_bytes(self.field(48)?);
        let len = u32::from_le_bytes(self.field(56)?);
        let reply = if is_write {
            let data = self.buffer.get(80..80 + len as usize).context("a write is too long")?;
            self.image.write_all_at(data, offset)?;
            encode(&[len], 8)
        } else {
            let mut data = vec![0; len as usize];
            self.image.read_exact_at(&mut data, offset)?;
            data
        };
        Ok(Transfer { is_write, len: len.into(), id, reply })
    }

    pub(super) fn complete(&self, transfer: &Transfer) -> Result<()> {
        self.reply(transfer.id, 0, &transfer.reply)
    }

    fn reply(&self, id: u64, error: i32, body: &[u8]) -> Result<()> {
        let len = u32::try_from(16 + body.len())?.to_le_bytes();
        let message = [&len[..], &error.to_le_bytes(), &id.to_le_bytes(), body].concat();
        match (&self.device).write_all(&message) {
            // An unmount has withdrawn the request.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            written => written.context("a reply to FUSE"),
        }
    }

    fn field<const N: usize>(&self, at: usize) -> Result<[u8; N]> {
        self.buffer.get(at..).and_then(<[u8]>::first_chunk).copied().context("a short request")
    }
}

/// A structure of `len` bytes that begins with `fields`.
fn encode(fields: &[u32], len: usize) -> Vec<u8> {
    let mut bytes: Vec<_> = fields.iter().flat_map(|field| field.to_le_bytes()).collect();
    bytes.resize(len, 0);
    bytes
}

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
/// `FUSE_ASYNC_READ`, `FUSE_BIG_WRITES` and `FUSE_ASYNC_DIO`.
const FLAGS: u32 = 1 | 1 << 5 | 1 << 15;
/// Two 16-bit fields: the limit of requests in flight, and the threshold of congestion.
const IN_FLIGHT: u32 = 64 | 64 << 16;
const WRITE_MAX: u32 = 128 * 1024;
const VALID_SECONDS: u64 = 86_400;
