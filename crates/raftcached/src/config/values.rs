//! Option values as the operator writes them, parsed into types that carry their unit.

mod allowed_host;
mod clients;
mod reserve;

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Deserializer};

pub(crate) use allowed_host::AllowedHost;
pub(crate) use clients::{Compat, Delimiter, Dialect, IdleTimeout, Port, UnixMask};
pub(crate) use reserve::{Reserve, SessionReserve};

/// Item memory in bytes, written as memcached does: a bare number counts MiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryLimit(pub(crate) u64);

impl FromStr for MemoryLimit {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        size(text, MIB).map(Self)
    }
}

/// The largest item in bytes, written as memcached does: a bare number counts bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ItemSize(pub(crate) u64);

impl FromStr for ItemSize {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        size(text, 1).map(Self)
    }
}

/// Values with commas between them. Blanks mean nothing, and neither does a comma behind the last
/// value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct List<T>(pub(crate) Vec<T>);

impl<T> List<T> {
    /// The values of all lists together: an option may be given several times.
    pub(crate) fn all(lists: Option<&[Self]>) -> impl Iterator<Item = &T> {
        lists.unwrap_or_default().iter().flat_map(|list| &list.0)
    }
}

impl<T: FromStr<Err = BadValue>> FromStr for List<T> {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let words = text.split(SEPARATORS).map(str::trim).filter(|word| !word.is_empty());
        let values: Vec<_> = words.map(str::parse).collect::<Result<_, _>>()?;
        if values.is_empty() {
            return Err(BadValue("the list is empty"));
        }
        Ok(Self(values))
    }
}

/// Deserializes a list from one string with commas, or from an array of strings.
pub(crate) fn list<'de, D: Deserializer<'de>, T: FromStr<Err = BadValue>>(
    from: D,
) -> Result<Option<Vec<List<T>>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a string such as \"n1.example:21211\", or a list of them")]
    enum Texts {
        One(String),
        Many(Vec<String>),
    }
    let texts = match Texts::deserialize(from)? {
        Texts::One(text) => vec![text],
        Texts::Many(texts) => texts,
    };
    let lists = texts.iter().map(|text| text.parse());
    lists.collect::<Result<_, _>>().map(Some).map_err(serde::de::Error::custom)
}

/// A period in milliseconds. `ms` or `s` may follow the number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Millis(pub(crate) u64);

impl FromStr for Millis {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let text = text.trim().to_ascii_lowercase();
        let (number, unit) = match text.strip_suffix("ms") {
            Some(number) => (number, 1),
            None => text.strip_suffix('s').map_or((&*text, 1), |number| (number, 1000)),
        };
        let number = whole(number.trim_end());
        let ms = number.and_then(|number| number.checked_mul(unit));
        ms.map(Self).ok_or(BadValue("expected milliseconds, such as 20, 20ms or 2s"))
    }
}

/// The form of log lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LogFormat {
    /// Lines for people
    #[default]
    Text,
    /// One JSON object on each line
    Json,
}

/// When a write is safe on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Durability {
    /// After fsync; survives a power failure
    Fsync,
    /// In the page cache; survives only a process crash
    Os,
}

/// A host name or address and a port; an IPv6 address stands in brackets.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct HostPort {
    /// Never empty; an IPv6 address without its brackets.
    pub(crate) host: String,
    /// 0 asks the kernel for any free port, where that makes sense.
    pub(crate) port: u16,
}

impl HostPort {
    pub(crate) fn new(host: &str, port: u16) -> Self {
        Self { host: host.to_owned(), port }
    }

    /// Whether the host is `localhost` or a loopback address. No name is resolved.
    pub(crate) fn is_loopback(&self) -> bool {
        let ip = self.host.parse::<IpAddr>();
        self.host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
    }
}

impl FromStr for HostPort {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let text = text.trim();
        if text.contains("://") {
            return Err(BadValue("expected HOST:PORT, not a URL; passwords and TLS have options"));
        }
        let (host, port) = text.rsplit_once(':').ok_or(BadValue("expected HOST:PORT"))?;
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        if bracketed.is_none() && host.contains(':') {
            return Err(BadValue("an IPv6 address needs brackets: [::1]:21211"));
        }
        let host = host_name(bracketed.unwrap_or(host))?;
        let port = port.parse().map_err(|_| BadValue("the port must be between 0 and 65535"))?;
        Ok(Self { host, port })
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl TryFrom<String> for HostPort {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        text.parse()
    }
}

/// Addresses with commas between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostPorts(pub(crate) Vec<HostPort>);

impl FromStr for HostPorts {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        text.parse().map(|List(addresses)| Self(addresses))
    }
}

/// The range a node draws its election timeout from, in milliseconds: `MIN..MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ElectionTimeout {
    pub(crate) min_ms: u64,
    pub(crate) max_ms: u64,
}

impl FromStr for ElectionTimeout {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let wrong = BadValue("expected MIN..MAX in milliseconds, such as 50..75");
        let (min, max) = text.trim().split_once("..").ok_or(wrong)?;
        let [Millis(min_ms), Millis(max_ms)] =
            [min.parse().map_err(|_| wrong)?, max.parse().map_err(|_| wrong)?];
        Ok(Self { min_ms, max_ms })
    }
}

/// After how many seconds `dev` starts a dead node again, if ever.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Respawn(pub(crate) Option<f64>);

impl FromStr for Respawn {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        if text == "never" {
            return Ok(Self(None));
        }
        let seconds = text.parse().ok().filter(|seconds| (0.0..=86_400.0).contains(seconds));
        seconds
            .map(|seconds| Self(Some(seconds)))
            .ok_or(BadValue("expected a number of seconds, or `never`"))
    }
}

/// Why a value is refused. The caller puts the option's name in front.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadValue(pub(crate) &'static str);

/// Deserializes a TOML string or number with the parser of the command line.
pub(crate) fn scalar<'de, D: Deserializer<'de>, T: FromStr<Err = BadValue>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a number, or a string like \"64m\"")]
    enum Scalar {
        Number(i64),
        Text(String),
    }
    let text = match Scalar::deserialize(from)? {
        Scalar::Number(number) => number.to_string(),
        Scalar::Text(text) => text,
    };
    text.parse().map(Some).map_err(serde::de::Error::custom)
}

/// Parses a boolean, in any case and in the usual spellings.
pub(crate) fn boolean(text: &str) -> Result<bool, BadValue> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(BadValue("expected true or false")),
    }
}

/// Deserializes a TOML boolean, or a number or string that [`boolean`] accepts.
pub(crate) fn switch<'de, D: Deserializer<'de>>(from: D) -> Result<Option<bool>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected true or false")]
    enum Switch {
        Boolean(bool),
        Number(i64),
        Text(String),
    }
    let text = match Switch::deserialize(from)? {
        Switch::Boolean(is_on) => return Ok(Some(is_on)),
        Switch::Number(number) => number.to_string(),
        Switch::Text(text) => text,
    };
    boolean(&text).map(Some).map_err(serde::de::Error::custom)
}

/// Parses a host with or without a port, and returns the host.
pub(crate) fn host_without_port(text: &str) -> Result<String, BadValue> {
    let text = text.trim();
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    if bare.parse::<IpAddr>().is_ok() || !bare.contains(':') {
        return host_name(bare);
    }
    text.parse().map(|HostPort { host, .. }| host)
}

/// Checks the syntax of a host name or address, without resolving it.
pub(crate) fn host_name(text: &str) -> Result<String, BadValue> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
    if text.is_empty() {
        Err(BadValue("the host is empty"))
    } else if text.contains(',') {
        Err(BadValue("expected one host, not a list"))
    } else if text.bytes().all(plain) {
        Ok(text.to_owned())
    } else {
        Err(BadValue("a host may contain only letters, digits and .-_:"))
    }
}

fn size(text: &str, bare_unit: u64) -> Result<u64, BadValue> {
    let text = text.trim().to_ascii_lowercase();
    let digits_len = text.bytes().take_while(u8::is_ascii_digit).count();
    let (digits, unit) = text.split_at(digits_len);
    let unit = match unit.trim_start() {
        "" => Some(bare_unit),
        "k" | "kb" | "kib" => Some(1024),
        "m" | "mb" | "mib" => Some(MIB),
        "g" | "gb" | "gib" => Some(1024 * MIB),
        _ => None,
    };
    let unit = unit.filter(|_| !digits.is_empty());
    let unit = unit.ok_or(BadValue("expected a number, optionally followed by k, m or g"))?;
    let bytes = whole(digits).and_then(|number| number.checked_mul(unit));
    bytes.filter(|bytes| *bytes <= SIZE_MAX).ok_or(BadValue("the maximum is 16 TiB"))
}

/// A number of digits alone: `parse` would take a sign, too.
fn whole(digits: &str) -> Option<u64> {
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// memcached accepts commas and semicolons between addresses.
const SEPARATORS: [char; 2] = [',', ';'];
const MIB: u64 = 1024 * 1024;
const SIZE_MAX: u64 = 16 * 1024 * 1024 * MIB;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_memcacheds_units() {
        let cases: &[(&str, Option<u64>, Option<u64>)] = &[
            ("64", Some(64 << 20), Some(64)),
            (" 64 ", Some(64 << 20), Some(64)),
            ("512k", Some(512 << 10), Some(512 << 10)),
            ("2m", Some(2 << 20), Some(2 << 20)),
            ("1G", Some(1 << 30), Some(1 << 30)),
            ("0", Some(0), Some(0)),
            ("", None, None),
            ("m", None, None),
            ("-1", None, None),
            ("+1", None, None),
            ("1.5g", None, None),
            ("64MB", Some(64 << 20), Some(64 << 20)),
            ("2 GiB", Some(2 << 30), Some(2 << 30)),
            ("64b", None, None),
            ("64mm", None, None),
            ("99999999999G", None, None),
            ("18446744073709551616", None, None),
            ("\u{ff11}", None, None),
        ];
        for (text, memory, item) in cases {
            let have = (text.parse::<MemoryLimit>().ok(), text.parse::<ItemSize>().ok());
            assert_eq!(have, (memory.map(MemoryLimit), item.map(ItemSize)), "case: {text:?}");
        }
    }

    #[test]
    fn a_list_ends_with_a_comma_or_without() {
        for text in ["a:1,b:2", " a:1 , b:2, ", "a:1;b:2,"] {
            let have = text.parse::<List<HostPort>>().unwrap().0;
            assert_eq!(have, [HostPort::new("a", 1), HostPort::new("b", 2)], "case: {text}");
        }
        for text in ["", ",", "a:1,b"] {
            assert!(text.parse::<List<HostPort>>().is_err(), "case: {text}");
        }
    }

    #[test]
    fn addresses() {
        let cases: &[(&str, Option<(&str, u16)>)] = &[
            ("127.0.0.1:21211", Some(("127.0.0.1", 21211))),
            ("n1:1", Some(("n1", 1))),
            ("[::1]:65535", Some(("::1", 65535))),
            ("n1:0", Some(("n1", 0))),
            ("n1", None),
            (":21211", None),
            ("n1:", None),
            ("n1:65536", None),
            ("n1:-1", None),
            ("::1:21211", None),
            ("n 1:21211", None),
            ("n1\n:21211", None),
            ("http://n1:21211", None),
        ];
        for (text, want) in cases {
            let have = text.parse::<HostPort>().ok();
            assert_eq!(have, want.map(|(host, port)| HostPort::new(host, port)), "case: {text:?}");
            if let Some(have) = have {
                assert_eq!(have.to_string(), *text, "shown as it was written");
            }
        }
    }

    #[test]
    fn election_timeouts_and_respawns() {
        let range = |min_ms, max_ms| Ok(ElectionTimeout { min_ms, max_ms });
        assert_eq!("50..75".parse(), range(50, 75));
        assert_eq!("500ms..1s".parse(), range(500, 1000));
        for bad in ["50", "50-75", "..75", "50..", "a..b", "-1..5"] {
            assert!(bad.parse::<ElectionTimeout>().is_err(), "case: {bad}");
        }
        let periods = [("20", 20), ("20ms", 20), ("20 MS", 20), ("2s", 2000)];
        periods.iter().for_each(|(text, ms)| assert_eq!(text.parse(), Ok(Millis(*ms)), "{text}"));
        for bad in ["", "ms", "-1", "+1", "2m", "0.5s", "18446744073709551615s"] {
            assert!(bad.parse::<Millis>().is_err(), "case: {bad}");
        }
        assert_eq!("never".parse(), Ok(Respawn(None)));
        assert_eq!("0.5".parse(), Ok(Respawn(Some(0.5))));
        for bad in ["", "-1", "NaN", "inf", "1e99", "soon"] {
            assert!(bad.parse::<Respawn>().is_err(), "case: {bad}");
        }
    }

    #[test]
    fn a_certificate_gets_the_host_of_an_address() {
        for (text, want) in [
            ("n1", Some("n1")),
            ("n1:21211", Some("n1")),
            (" 10.0.0.1:21211", Some("10.0.0.1")),
            ("::1", Some("::1")),
            ("[::1]", Some("::1")),
            ("[::1]:21211", Some("::1")),
            ("n1:port", None),
            ("https://n1", None),
        ] {
            assert_eq!(host_without_port(text).ok().as_deref(), want, "case: {text}");
        }
    }
}
