//! Clients that count clicks, each on one connection. Unlike [`Writers`](crate::Writers), they wait
//! for their replies, so a slow link or a busy machine builds up no backlog.

use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::{Figures, TextClient};

/// Runs `work` while each client counts. The last click of each follows the end of `work`.
///
/// # Errors
///
/// When `work` or a request fails, a connection is closed, or a click is not counted exactly once.
pub fn while_clicking<T>(
    clients: impl IntoIterator<Item = TextClient>,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    thread::scope(|scope| {
        let (mut stops, mut users) = (Vec::new(), Vec::new());
        for (number, mut client) in clients.into_iter().enumerate() {
            let (key, (stop, stopped)) = (format!("clicks:{number}"), channel());
            client.set(&key, 0, 0, b"0")?;
            stops.push(stop);
            users.push(scope.spawn(move || {
                let clicked = click(&mut client, &key, &stopped).context("a click has failed");
                clicked.inspect_err(|error| println!("client {number}: {error:#}"))
            }));
        }
        let worked = work()?;
        drop(stops);
        for user in users {
            println!("clicks: {}", user.join().ok().context("a client has panicked")??);
        }
        Ok(worked)
    })
}

fn click(client: &mut TextClient, key: &str, stopped: &Receiver<()>) -> Result<Figures> {
    let mut waits = Figures::default();
    loop {
        let is_last = stopped.recv_timeout(PACE) != Err(RecvTimeoutError::Timeout);
        let (began, want) = (Instant::now(), (waits.count() + 1).to_string());
        client.send(format!("incr {key} 1\r\nget {key}\r\n").as_bytes())?;
        let counted = client.line()?;
        ensure!(counted == want, "{counted:?} instead of {want}");
        let read = client.items()?.remove(key).context("a false miss")?.value;
        ensure!(read == want.as_bytes(), "read {read:?} instead of {want}");
        waits.push(began.elapsed());
        if is_last {
            return Ok(waits);
        }
    }
}

const PACE: Duration = Duration::from_millis(10);
