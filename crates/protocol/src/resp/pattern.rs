//! The patterns of `KEYS` and `SCAN`: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a literal byte.

/// Whether `key` matches `pattern`, in at most as many steps as the product of their lengths.
pub(super) fn matches(mut pattern: &[u8], mut key: &[u8]) -> bool {
    // Only the last star ever has to take more bytes.
    let mut last_star = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            (pattern, last_star) = (rest, Some((rest, key)));
            continue;
        }
        let Some((byte, key_rest)) = key.split_first() else { return pattern.is_empty() };
        match (take_one(pattern, *byte), last_star) {
            (Some(rest), _) => (pattern, key) = (rest, key_rest),
            (None, Some((behind, [_, longer @ ..]))) => {
                (pattern, key, last_star) = (behind, longer, Some((behind, longer)));
            }
            (None, _) => return false,
        }
    }
}

/// The rest of `pattern`, if its first element matches `byte`.
fn take_one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => Some(in_class(class, byte)).filter(|it| !it.0).map(|it| it.1),
        [b'[', class @ ..] => Some(in_class(class, byte)).filter(|it| it.0).map(|it| it.1),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
        [] => None,
    }
}

/// Whether the class at the front has `byte`, and the pattern behind the class.
fn in_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_in = false;
    loop {
        let (from, to, rest) = match class {
            [] => return (is_in, class),
            [b']', rest @ ..] => return (is_in, rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        is_in |= (from..=to).contains(&&byte);
        class = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns() {
        let (stars, long) = ("*a".repeat(100) + "b", "a".repeat(250));
        let cases = [
            ("*", "k", true),
            ("sess:*", "sess:", true),
            ("sess:*", "ses", false),
            ("*:a*c", "x:ab:abc", true),
            ("a?c", "ac", false),
            ("[a-c][^x]", "by", true),
            ("[c-a]", "b", true),
            ("[^a]", "a", false),
            ("[\\]]", "]", true),
            ("[ab", "b", true),
            ("\\*", "a", false),
            ("\\*\\", "*\\", true),
            (&stars, &long, false),
        ];
        for (pattern, key, want) in cases {
            assert_eq!(matches(pattern.as_bytes(), key.as_bytes()), want, "{pattern} {key}");
        }
    }
}
