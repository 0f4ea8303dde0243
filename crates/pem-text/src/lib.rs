//! Restores PEM text that editors, terminals and templates have changed without changing its meaning.
//!
//! The PEM parser silently skips a section that does not begin in the first column, so a CA would
//! be dropped from a file that is otherwise accepted.

use base64::engine::{DecodePaddingMode, Engine as _, GeneralPurpose, GeneralPurposeConfig};
use encoding_rs::UTF_8;

/// The defect of a PEM text. No message quotes the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadPem {
    /// The file has no content.
    #[error("the content is empty: check the command or template that provides it")]
    Blank,
    /// A PEM section has no end.
    #[error("PEM section {number} has no END line: copy the whole file again")]
    Cut {
        /// The place of the section in the file, from 1.
        number: usize,
    },
    /// A PEM section is not base64.
    #[error("PEM section {number} is not valid base64: copy the whole file again")]
    Damaged {
        /// The place of the section in the file, from 1.
        number: usize,
    },
    /// The key needs a passphrase.
    #[error("the key is encrypted: remove the passphrase with `openssl pkey`")]
    Encrypted,
}

/// Every section of `bytes`, in the strict form of RFC 7468 but with one line of base64. Sections
/// that are commented out with `#` are left out.
///
/// The text may be UTF-16, indented, on one line, written with `\n`, or encoded in base64 as a whole.
///
/// # Errors
///
/// If the text is empty, or a section is damaged or encrypted.
pub fn restore(bytes: &[u8]) -> Result<String, BadPem> {
    let text = unescape(bytes);
    if text.trim().is_empty() {
        return Err(BadPem::Blank);
    }
    let text = unwrap_base64(&text);
    let mut parts = text.split(BEGIN);
    let (mut before, mut restored) = (parts.next().unwrap_or_default(), String::new());
    for (part, number) in parts.zip(1..) {
        let line = before.rsplit(['\r', '\n']).next().unwrap_or_default().trim();
        let is_comment = !line.is_empty() && line.chars().all(|it| it == '#');
        before = part;
        if is_comment {
            continue;
        }
        let (label, rest) = part.split_once(DASHES).ok_or(BadPem::Cut { number })?;
        let end = format!("{DASHES}END {label}{DASHES}");
        let (body, after) = rest.split_once(&end).ok_or(BadPem::Cut { number })?;
        before = after;
        if body.trim_start().starts_with('#') {
            continue;
        }
        if label.starts_with("ENCRYPTED") || body.contains("ENCRYPTED") && body.contains(':') {
            return Err(BadPem::Encrypted);
        }
        let body: String = body.split_whitespace().collect();
        if from_base64(&body).is_none() || !label.chars().all(is_in_label) {
            return Err(BadPem::Damaged { number });
        }
        restored.extend([BEGIN, label, DASHES, "\n", &body, "\n", &end, "\n"]);
    }
    Ok(restored)
}

/// The text of `bytes`, with real line ends in place of `\n`.
pub fn unescape(bytes: &[u8]) -> String {
    // A rotation appends one file to another, whatever their encodings. A first file in UTF-16 ends
    // at its last zero byte, and a second one leaves invisible characters.
    let end = bytes.iter().rposition(|it| *it == 0).map_or(0, |at| (at + 1).next_multiple_of(2));
    let files: [&[u8]; 2] = bytes.split_at(end.min(bytes.len())).into();
    let text = files.map(|file| UTF_8.decode(file).0).concat().replace(['\0', '\u{feff}'], "");
    text.replace("\\r", "\n").replace("\\n", "\n")
}

/// Decodes each PEM file in `text` that is encoded in base64. A rotation appends one file to
/// another, whatever their forms.
fn unwrap_base64(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some(first) = text.chars().next() {
        let is_in_run = |it: char| is_base64(it) || it.is_whitespace();
        let len = match first {
            '#' => text.find(['\r', '\n']),
            _ if is_in_run(first) => text.find(|it| !is_in_run(it)),
            _ => Some(first.len_utf8()),
        };
        let (mut run, rest) = text.split_at(len.unwrap_or(text.len()));
        text = rest;
        if !is_in_run(first) || rest.starts_with("-----END") {
            plain.push_str(run);
            continue;
        }
        while !run.is_empty() {
            // Padding ends a file.
            let after = run.trim_start_matches(|it| it != '=');
            let after = after.trim_start_matches(|it: char| it == '=' || it.is_whitespace());
            let file = run.strip_suffix(after).unwrap_or(run);
            match from_base64(file).map(|it| unescape(&it)).filter(|it| it.contains(BEGIN)) {
                Some(inner) => plain.extend(["\n", &inner, "\n"]),
                None => plain.push_str(file),
            }
            run = after;
        }
    }
    plain
}

fn is_base64(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "+/=".contains(letter)
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let text: String = text.split_whitespace().collect();
    BASE64.decode(text).ok()
}

fn is_in_label(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || " .".contains(letter)
}

/// As lenient as the PEM parser.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

#[cfg(test)]
mod tests {
    use super::*;

    /// A text in the form of `node.secret`, whose base64 consists of `letter`.
    fn secret(letter: &str) -> String {
        let line = letter.repeat(63);
        let section = |label| {
            format!("{BEGIN}{label}{DASHES}\nM{line}\nM{line}\n{DASHES}END {label}{DASHES}\n")
        };
        format!("# The secret of a cluster.\n{}{}", section("CERTIFICATE"), section("PRIVATE KEY"))
    }

    #[test]
    fn two_secrets_keep_their_meaning_in_every_form() {
        let [one, other] = ["a", "b"].map(secret);
        let text = format!("{one}{other}");
        let want = restore(text.as_bytes()).unwrap();
        assert_eq!(want.matches(BEGIN).count(), 4);
        let wide = |text: &str, order: fn(u16) -> [u8; 2]| {
            format!("\u{feff}{text}").encode_utf16().flat_map(order).collect::<Vec<_>>()
        };
        let bare = other.split_once('\n').unwrap().1;
        let comment: String = one.lines().map(|line| format!("# {line}\n")).collect();
        let cases = [
            ("indented", text.replace('\n', "\n\t  ").into_bytes()),
            ("one line", text.replace('\n', " ").into()),
            ("no line ends", text.replace('\n', "").into()),
            ("JSON", format!("{:?}", text.replace('\n', "\r\n")).into()),
            ("CR", text.replace('\n', "\r").into()),
            ("joined", format!("{}{bare}", one.trim_end()).into()),
            ("joined with its comment", format!("{}{other}", one.trim_end()).into()),
            ("commented out", format!("{comment}{text}").into()),
            ("UTF-16LE", wide(&text, u16::to_le_bytes)),
            ("UTF-16BE", wide(&text, u16::to_be_bytes)),
            ("UTF-16 appended", [one.clone().into(), wide(bare, u16::to_le_bytes)].concat()),
            ("appended to UTF-16", [wide(&one, u16::to_be_bytes), bare.into()].concat()),
            ("restored", want.clone().into()),
        ];
        for (name, bytes) in cases {
            assert!(restore(&bytes).unwrap() == want, "case: {name}");
        }
    }

    #[test]
    fn base64_of_the_whole_file_is_decoded() {
        let encoded = b"LS0tLS1CRUdJTiBYLS0tLS0K\nUVVKRAotLS0tLUVORCBYLS0tLS0K";
        assert_eq!(restore(encoded).unwrap(), "-----BEGIN X-----\nQUJD\n-----END X-----\n");
    }

    #[test]
    fn files_in_base64_may_be_appended_to_any_other() {
        let plain = "-----BEGIN X-----\nQUJD\n-----END X-----\n";
        let forms = [
            plain,
            "# a comment\n-----BEGIN X-----\nQUJD\n-----END X-----",
            "LS0tLS1CRUdJTiBYLS0tLS0KUVVKRAotLS0tLUVORCBYLS0tLS0K",
            "LS0tLS1CRUdJTiBYLS0tLS0K\nUVVKRAotLS0tLUVORCBYLS0tLS0=\n",
            "# a comment\nLS0tLS1CRUdJTiBYLS0tLS0KUVVKRAotLS0tLUVORCBYLS0tLS0KCg==",
        ];
        for (one, other) in forms.iter().flat_map(|one| forms.map(|other| (one, other))) {
            let both = format!("{one}{other}");
            assert_eq!(restore(both.as_bytes()), Ok(plain.repeat(2)), "{both}");
        }
    }

    #[test]
    fn no_cut_or_changed_byte_gives_a_text_that_changes_again() {
        let text = secret("a").into_bytes();
        for at in 0..text.len() {
            let changed = b"#-\\ \n\0\xff".map(|it| [&text[..at], &[it], &text[at + 1..]].concat());
            for bytes in changed.iter().map(Vec::as_slice).chain([&text[..at], &text[at..]]) {
                if let Some(once) = restore(bytes).ok().filter(|once| !once.is_empty()) {
                    assert!(restore(once.as_bytes()).unwrap() == once, "byte {at}");
                }
            }
        }
    }

    #[test]
    fn a_damaged_section_is_never_skipped() {
        let text = secret("a");
        let cause = |text: String| restore(text.as_bytes()).err().unwrap();
        let cut = &text[..text.len() - 40];
        assert!(matches!(cause(cut.to_owned()), BadPem::Cut { number: 2 }));
        assert!(matches!(cause(format!("{cut}{text}")), BadPem::Cut { number: 2 }));
        assert!(matches!(cause(text.replace("\nM", "\n*")), BadPem::Damaged { number: 1 }));
        assert!(matches!(cause(text.replace("PRIVATE", "ENCRYPTED PRIVATE")), BadPem::Encrypted));
        assert!(matches!(cause(" \n".to_owned()), BadPem::Blank));
    }
}
