//! The least work of any move: bytes go through TCP into the memory of three replicas.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

/// Sends `bytes` to each of three threads, which keep them, evenly over `time`.
pub(super) fn run(bytes: &[u8], time: Duration) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    thread::scope(|scope| {
        let mut replicas = Vec::new();
        for _ in 0..3 {
            replicas.push(TcpStream::connect(listener.local_addr()?)?);
            let (mut stream, _) = listener.accept()?;
            // If the read fails, so does the next write.
            scope.spawn(move || stream.read_exact(&mut vec![0; bytes.len()]));
        }
        let (mut due, chunks) = (Instant::now(), bytes.chunks(CHUNK_LEN));
        let period = time.div_f64(chunks.len() as f64);
        for chunk in chunks {
            replicas.iter_mut().try_for_each(|replica| replica.write_all(chunk))?;
            due += period;
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        Ok(())
    })
}

/// The length of a full batch.
const CHUNK_LEN: usize = 256 * 1024;
