//! Host names for `--admin-allowed-hosts`.

use std::str::FromStr;

use serde::Deserialize;

use super::BadValue;

/// A host name, or all names in a domain: `.DOMAIN`, as Django and Vite write it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct AllowedHost(pub(crate) String);

impl FromStr for AllowedHost {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(plain);
        let text = text.trim();
        if text.strip_prefix('.').unwrap_or(text).split('.').all(is_label) {
            return Ok(Self(text.to_owned()));
        }
        Err(BadValue("expected a host name without a port, or .DOMAIN for all names in a domain"))
    }
}

impl TryFrom<String> for AllowedHost {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowed_hosts_are_names() {
        for good in ["n1", "n1.cache.example", ".cache.example", " cache-1.example "] {
            assert_eq!(good.parse(), Ok(AllowedHost(good.trim().to_owned())), "case: {good}");
        }
        for bad in ["", ".", "*", "*.example", "n1:31211", "http://n1", "a..b", "a b"] {
            assert!(bad.parse::<AllowedHost>().is_err(), "case: {bad}");
        }
    }
}
