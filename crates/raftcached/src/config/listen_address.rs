//! One address of `-l`, as memcached writes it, or of `--redis-listen`.
//!
//! # Source
//!
//! memcached's `server_sockets`: `[PREFIX:...]HOST[:PORT]`, where HOST may be `*` or an IPv6
//! address, in brackets if a port follows. `unix:PATH` is ours: a socket beside the TCP ports.

use std::path::PathBuf;
use std::str::FromStr;

use crate::config::values::{BadValue, Dialect, host_name};

/// A client address with its own TLS and protocol settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListenAddress {
    pub(crate) place: Place,
    pub(crate) tls: ListenTls,
    /// The protocol on this address (`proto[...]:`); `None`: the protocol of `-B`.
    pub(crate) dialect: Option<Dialect>,
}

/// A client address without its prefixes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Place {
    /// A TCP (and UDP) port of one host.
    Host {
        /// `None`: all addresses of this machine (`*`).
        host: Option<String>,
        /// `None`: the port of `-p` (or `-U`); 0: any free port.
        port: Option<u16>,
    },
    /// The file of a Unix socket, never empty.
    Unix(PathBuf),
}

/// Whether clients speak TLS at one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListenTls {
    /// TLS if `-Z` is set.
    AsEverywhere,
    /// Plaintext (`notls:`).
    Off,
    /// TLS without a client certificate (`btls:`).
    Basic,
    /// TLS with a client certificate (`mtls:`).
    Mutual,
}

impl ListenAddress {
    /// A host with the port of `-p`.
    pub(crate) fn host(host: &str) -> Self {
        let place = Place::Host { host: Some(host.to_owned()), port: None };
        Self { place, tls: ListenTls::AsEverywhere, dialect: None }
    }
}

impl FromStr for ListenAddress {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let (mut tls, mut dialect) = (ListenTls::AsEverywhere, None);
        let mut rest = text.trim();
        loop {
            let after = if let Some(after) = rest.strip_prefix("notls:") {
                tls = ListenTls::Off;
                after
            } else if let Some(after) = rest.strip_prefix("btls:") {
                tls = ListenTls::Basic;
                after
            } else if let Some(after) = rest.strip_prefix("mtls:") {
                tls = ListenTls::Mutual;
                after
            } else if let Some(spec) = rest.strip_prefix("proto[") {
                let (name, after) = spec.split_once("]:").ok_or(BadValue(PROTO))?;
                dialect = Some(listed_dialect(name)?);
                after
            } else if let Some(after) = after_tag(rest)? {
                // Tags are ignored, because only memcached's proxy uses them.
                after
            } else {
                return Ok(Self { place: place(rest)?, tls, dialect });
            };
            rest = after;
        }
    }
}

/// An address for Redis clients; a host has a port. It has none of the prefixes of `-l`, so that it
/// cannot be less protected than the addresses for memcached clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RedisAddress(pub(crate) Place);

impl FromStr for RedisAddress {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let text = text.trim();
        match if text.starts_with('/') { Ok(Place::Unix(text.into())) } else { place(text) } {
            Ok(Place::Host { port: None, .. }) | Err(_) => Err(BadValue(
                "expected HOST:PORT, such as 127.0.0.1:6379 or *:6379, or the full path of a socket",
            )),
            Ok(place) => Ok(Self(place)),
        }
    }
}

fn listed_dialect(name: &str) -> Result<Dialect, BadValue> {
    match name {
        "ascii" => Ok(Dialect::Ascii),
        "binary" => Ok(Dialect::Binary),
        "negotiating" => Ok(Dialect::Auto),
        "proxy" => Err(BadValue("proto[proxy]: the proxy of memcached is not supported")),
        _ => Err(BadValue(PROTO)),
    }
}

/// The text behind `tag_NAME_:` or, before 1.6.22, `tag[NAME]:`; `None`: no tag.
fn after_tag(text: &str) -> Result<Option<&str>, BadValue> {
    let spec = text.strip_prefix("tag[").map(|rest| rest.split_once("]:"));
    let spec = spec.or_else(|| text.strip_prefix("tag_").map(|rest| rest.split_once("_:")));
    match spec {
        None => Ok(None),
        Some(Some((name, after))) if (1..=8).contains(&name.len()) => Ok(Some(after)),
        Some(_) => Err(BadValue("expected a tag as tag_NAME_: with a name of 1 to 8 characters")),
    }
}

fn place(text: &str) -> Result<Place, BadValue> {
    if let Some(path) = text.strip_prefix("unix:") {
        return if path.is_empty() {
            Err(BadValue("expected the path of a socket after unix:"))
        } else {
            Ok(Place::Unix(path.into()))
        };
    }
    let (host, port) = if let Some(bracketed) = text.strip_prefix('[') {
        let closed =
            bracketed.split_once(']').ok_or(BadValue("the IPv6 address has no closing `]`"))?;
        match closed {
            (host, "") => (host, None),
            (host, port) => (host, Some(port.strip_prefix(':').ok_or(BadValue(PORT))?)),
        }
    } else {
        match text.split_once(':') {
            Some((host, port)) if !port.contains(':') => (host, Some(port)),
            // More than one colon: an IPv6 address without a port.
            _ => (text, None),
        }
    };
    let port = match port {
        Some("-1") => Some(0),
        Some(port) => Some(port.parse().map_err(|_| BadValue(PORT))?),
        None => None,
    };
    let host = if host == "*" { None } else { Some(host_name(host)?) };
    Ok(Place::Host { host, port })
}

const PORT: &str = "the port must be between 0 and 65535";
const PROTO: &str = "expected proto[ascii]:, proto[binary]: or proto[negotiating]:";

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: Option<&str>, port: Option<u16>) -> ListenAddress {
        let place = Place::Host { host: host.map(str::to_owned), port };
        ListenAddress { place, tls: ListenTls::AsEverywhere, dialect: None }
    }

    #[test]
    fn addresses_as_memcached_writes_them() {
        let plain = [
            ("127.0.0.1", at(Some("127.0.0.1"), None)),
            (" localhost:11300", at(Some("localhost"), Some(11300))),
            ("*", at(None, None)),
            ("*:11300", at(None, Some(11300))),
            ("::1", at(Some("::1"), None)),
            ("[::1]", at(Some("::1"), None)),
            ("[::1]:11300", at(Some("::1"), Some(11300))),
            ("127.0.0.1:-1", at(Some("127.0.0.1"), Some(0))),
            ("tag_web_:127.0.0.1:1", at(Some("127.0.0.1"), Some(1))),
            ("tag[web]:127.0.0.1", at(Some("127.0.0.1"), None)),
            ("tagged.example", at(Some("tagged.example"), None)),
        ];
        for (text, want) in plain {
            assert_eq!(text.parse(), Ok(want), "case: {text}");
        }
        let tls = [
            ("notls:127.0.0.1:1", ListenTls::Off),
            ("btls:127.0.0.1:1", ListenTls::Basic),
            ("mtls:proto[negotiating]:127.0.0.1:1", ListenTls::Mutual),
        ];
        for (text, want) in tls {
            let have: ListenAddress = text.parse().unwrap();
            assert_eq!((have.tls, have.place), (want, at(Some("127.0.0.1"), Some(1)).place));
        }
        let have: ListenAddress = "proto[binary]:127.0.0.1".parse().unwrap();
        assert_eq!(have.dialect, Some(Dialect::Binary));
        let have: ListenAddress = "unix:/run/x".parse().unwrap();
        assert_eq!(have.place, Place::Unix("/run/x".into()));
    }

    #[test]
    fn what_is_no_address_is_refused_by_reason() {
        let cases = [
            ("", "the host is empty"),
            ("notls:", "the host is empty"),
            ("a:b", "the port must be"),
            ("a:65536", "the port must be"),
            ("[::1", "no closing `]`"),
            ("[::1]x", "the port must be"),
            ("a b", "only letters"),
            ("proto[http]:a", "proto[ascii]"),
            ("proto[proxy]:a", "proxy of memcached is not supported"),
            ("tag_much_too_long_:a", "1 to 8"),
            ("unix:", "path"),
        ];
        for (text, want) in cases {
            let error = text.parse::<ListenAddress>().expect_err(text).to_string();
            assert!(error.contains(want), "case: {text}: {error}");
        }
    }
}
