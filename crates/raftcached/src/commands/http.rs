//! A small HTTP client for the admin port of a node.

#[cfg(fuzzing)]
pub(crate) mod fuzzing;

use std::io;
use std::time::Duration;

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::config::values::HostPort;
use crate::config::{ADMIN_PORT_OFFSET, CLIENT_PORT, PEER_PORT_OFFSET};

/// The reply of the admin port.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    /// The reason that a process gives when it refuses a request.
    pub(crate) fn error(&self) -> Option<String> {
        self.text("error")
    }

    /// The text called `name` in a reply that is a JSON object.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        let body: serde_json::Value = serde_json::from_slice(&self.body).ok()?;
        body.get(name)?.as_str().map(str::to_owned)
    }
}

/// Sends a GET for `path` to the admin port at `address`. The timeout `limit` covers all steps.
///
/// # Errors
///
/// If there is no reply in time, if it is not HTTP, or if it is too long.
pub(crate) async fn get(address: &HostPort, path: &str, limit: Duration) -> anyhow::Result<Reply> {
    exchange(address, "GET", path, "", limit).await
}

/// Like [`get`], but posts `body`, which is JSON.
///
/// # Errors
///
/// As for [`get`]. The node may have executed the request despite an error.
pub(crate) async fn post(
    address: &HostPort,
    path: &str,
    body: &str,
    limit: Duration,
) -> anyhow::Result<Reply> {
    exchange(address, "POST", path, body, limit).await
}

async fn exchange(
    address: &HostPort,
    method: &str,
    path: &str,
    body: &str,
    limit: Duration,
) -> anyhow::Result<Reply> {
    let reply = exchange_at(address, method, path, body, limit).await;
    reply.map_err(|error| other_port(address, &error).map_or(error, anyhow::Error::msg))
}

/// Says which address to use, if the `error` at `address` suggests that it is no admin address.
fn other_port(address: &HostPort, error: &anyhow::Error) -> Option<String> {
    let is_reset = |error: &io::Error| error.kind() == io::ErrorKind::ConnectionReset;
    let what = match address.port {
        CLIENT_PORT => "the port for clients",
        port if port == CLIENT_PORT + PEER_PORT_OFFSET => "the peer port",
        _ if error.is::<NotHttp>() || error.downcast_ref().is_some_and(is_reset) => {
            "not an admin port"
        }
        _ => return None,
    };
    let admin = CLIENT_PORT + ADMIN_PORT_OFFSET;
    Some(format!(
        "{error:#}, and this is {what}: run the command on that machine with its admin address, \
         by default 127.0.0.1:{admin}"
    ))
}

#[derive(Debug, thiserror::Error)]
#[error("the reply is not HTTP")]
struct NotHttp;

/// The error of a request that has timed out.
#[derive(Debug, thiserror::Error)]
#[error("no reply within {} ms", .0.as_millis())]
pub(crate) struct Late(Duration);

async fn exchange_at(
    address: &HostPort,
    method: &str,
    path: &str,
    body: &str,
    limit: Duration,
) -> anyhow::Result<Reply> {
    // HTTP/1.0, so that the body is neither chunked nor followed by anything.
    let len = body.len();
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {len}\r\n\r\n{body}"
    );
    let mut bytes = Vec::new();
    let exchanged = async {
        let mut stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.take(REPLY_LEN_MAX + 1).read_to_end(&mut bytes).await
    };
    tokio::time::timeout(limit, exchanged).await.map_err(|_| Late(limit))??;
    ensure!(bytes.len() as u64 <= REPLY_LEN_MAX, "the reply is longer than {REPLY_LEN_MAX} bytes");
    parse(&bytes)
}

fn parse(bytes: &[u8]) -> anyhow::Result<Reply> {
    const END: &[u8] = b"\r\n\r\n";
    let split = bytes.windows(END.len()).position(|window| window == END);
    let (head, body) = split
        .and_then(|at| Some((str::from_utf8(bytes.get(..at)?).ok()?, bytes.get(at + END.len()..)?)))
        .ok_or(NotHttp)?;
    let mut lines = head.split("\r\n");
    let status = lines
        .next()
        .filter(|line| line.starts_with("HTTP/1."))
        .and_then(|line| line.split(' ').nth(1)?.parse().ok())
        .ok_or(NotHttp)?;
    for line in lines {
        let Some((name, value)) = line.split_once(':') else { continue };
        if name.eq_ignore_ascii_case("content-length") {
            ensure!(value.trim().parse() == Ok(body.len()), "the reply is incomplete");
        }
    }
    Ok(Reply { status, body: body.to_vec() })
}

/// The limit of a reply in bytes, enough for the status of a thousand nodes.
const REPLY_LEN_MAX: u64 = 4 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_of_another_kind_is_named() {
        let refused = || anyhow::Error::from(io::Error::from(io::ErrorKind::ConnectionRefused));
        let cases = [
            (21211, refused(), Some("the peer port")),
            (11211, NotHttp.into(), Some("the port for clients")),
            (21212, NotHttp.into(), Some("not an admin port")),
            (31211, refused(), None),
        ];
        for (port, error, want) in cases {
            let said = other_port(&HostPort::new("n1.example", port), &error);
            assert_eq!(said.is_some(), want.is_some(), "{port}");
            let is_told =
                |(said, want): (String, _)| said.contains(want) && said.contains(":31211");
            assert!(said.zip(want).is_none_or(is_told), "{port}");
        }
    }

    #[test]
    fn replies() {
        let cases = [
            ("ok", "HTTP/1.0 200 OK\r\ncontent-length: 3\r\n\r\nok\n", Some((200, "ok\n"))),
            ("no length", "HTTP/1.1 503 Sorry\r\n\r\nno", Some((503, "no"))),
            ("cut off", "HTTP/1.0 200 OK\r\nContent-Length: 9\r\n\r\nok\n", None),
            ("head cut off", "HTTP/1.0 200 OK\r\nContent-Length: 3\r\n", None),
            ("a memcached", "ERROR\r\nERROR\r\n\r\n", None),
            ("nothing", "", None),
        ];
        for (name, bytes, want) in cases {
            let want = want.map(|(status, body)| Reply { status, body: body.into() });
            assert_eq!(parse(bytes.as_bytes()).ok(), want, "case: {name}");
        }
    }
}
