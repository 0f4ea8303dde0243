//! The values of `--reserve` and `--session-reserve`.

use std::str::FromStr;

use super::{BadValue, size, whole};

/// `PREFIX=SIZE`. The last `=` separates, because a prefix may contain one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reserve {
    pub(crate) prefix: Vec<u8>,
    size: Size,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Size {
    Bytes(u64),
    /// Hundredths of a percent of `-m`.
    BasisPoints(u64),
}

impl Reserve {
    pub(crate) fn bytes(&self, memory_limit: u64) -> u64 {
        match self.size {
            Size::Bytes(bytes) => bytes,
            Size::BasisPoints(points) => memory_limit * points / 10_000,
        }
    }
}

impl FromStr for Reserve {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let expected = BadValue("expected PREFIX=SIZE, such as sess:=256m or sess:=25%");
        let (prefix, amount) = text.rsplit_once('=').ok_or(expected)?;
        if prefix.trim().contains(char::is_whitespace) {
            return Err(BadValue("a prefix has no spaces: separate reserves with commas"));
        }
        if prefix.trim().strip_suffix('*').is_some_and(|rest| !rest.is_empty()) {
            return Err(BadValue("a prefix is not a pattern: omit the *, or write %2a for it"));
        }
        let prefix = percent_decode(prefix.trim()).ok_or(BadValue(
            "% in a prefix needs two hexadecimal digits: write %25 for % itself",
        ))?;
        if !(1..=engine::KEY_LEN_MAX).contains(&prefix.len()) {
            return Err(BadValue("the prefix must have 1 to 250 bytes"));
        }
        let size = match amount.trim().strip_suffix('%') {
            Some(percent) => Size::BasisPoints(basis_points(percent.trim_end()).ok_or(
                BadValue("the percentage must be 0.01 to 100, with at most two decimals"),
            )?),
            None => Size::Bytes(size(amount, 1)?),
        };
        if let Size::Bytes(..1024) = size {
            return Err(BadValue("the size must be at least 1k: a bare number counts bytes"));
        }
        Ok(Self { prefix, size })
    }
}

/// A whole percentage, with or without `%`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SessionReserve(pub(crate) u8);

impl FromStr for SessionReserve {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, BadValue> {
        let number = text.trim().strip_suffix('%').unwrap_or(text).trim();
        let percent = whole(number).and_then(|it| u8::try_from(it).ok()).filter(|it| *it <= 100);
        percent.map(Self).ok_or(BadValue("expected a whole percentage from 0 to 100, such as 50%"))
    }
}

fn basis_points(percent: &str) -> Option<u64> {
    let (units, decimals) = percent.split_once('.').unwrap_or((percent, ""));
    let points = whole(&format!("{units}{decimals:0<2}"))?;
    (decimals.len() <= 2 && (1..=10_000).contains(&points)).then_some(points)
}

fn percent_decode(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).filter(|_| !part.starts_with('+'))?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::values::List;

    #[test]
    fn a_reserve_is_a_prefix_and_a_size() {
        let cases =
            [("s:=2048", "s:", 2048), ("id==1m", "id=", 1 << 20), ("ü%2c = 12.5 %", "ü,", 125)];
        for (text, prefix, bytes) in cases {
            let reserve: Reserve = text.parse().unwrap();
            assert_eq!((&*reserve.prefix, reserve.bytes(1000)), (prefix.as_bytes(), bytes));
        }
        for bad in "s =1m s= s=64 s=0% s=101% s=-1% s=% s=0.125% s=1x %=1m %+1=1m %aü=1m".split(' ')
        {
            assert!(bad.parse::<Reserve>().is_err(), "case: {bad}");
        }
        for matches_nothing in ["a=1m b=1m", "sess*=1m"] {
            assert!(matches_nothing.parse::<Reserve>().is_err(), "case: {matches_nothing}");
        }
    }

    #[test]
    fn the_session_reserve_is_a_percentage() {
        let parse = |text: &str| text.parse().ok().map(|SessionReserve(percent)| percent);
        assert_eq!(["0", "50%", " 100 % "].map(parse), [0, 50, 100].map(Some));
        assert_eq!(["", "%", "101", "306%", "-1", "0.5", "64m", "true"].map(parse), [None; 8]);
    }

    #[test]
    fn every_prefix_can_be_typed_as_status_shows_it() {
        for byte in 0..=u8::MAX {
            let text = format!("{}=1m", replication::status::prefix_text(&[byte]));
            assert_eq!(text.parse::<List<Reserve>>().unwrap().0[0].prefix, [byte]);
        }
    }
}
