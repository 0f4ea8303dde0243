//! The reasons for refusing a Redis command.

use operation::StepError;

use super::frame::first_words;

/// The reason why a Redis command was refused.
///
/// phpredis returns `false` for an error that begins with `ERR`, as it does for a missing key. So
/// `ERR` is used only for mistakes to which Redis replies `ERR` too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RespError {
    /// The client has to log in first.
    AuthRequired,
    /// This command needs a positive expiry, whose milliseconds fit 63 bits.
    BadExpiry(RespName),
    /// The cursor of `SCAN` is no number.
    BadCursor,
    /// The bytes are neither an array of bulk strings nor an inline command.
    BadFrame,
    /// A key is empty or longer than [`operation::Database::key_len_max`].
    BadKey,
    /// `-X` forbids the command.
    DumpNotAllowed,
    /// A step of an edit has failed.
    Failed(StepError),
    /// Input that gets no reply: an empty request, or the rest of a refused one.
    Ignored,
    /// A backslash in a quoted word of an inline command.
    InlineEscape,
    /// The endpoint has been cut off from its cluster, or has fallen behind it.
    Isolated,
    /// `MULTI` inside a transaction.
    NestedMulti,
    /// A list of keys or a transaction does not fit into the buffer memory.
    NoMemory,
    /// `RENAME` of a missing item.
    NoSuchKey,
    /// An argument is not a decimal number of 64 bits.
    NotAnInteger,
    /// `EXEC` or `DISCARD` outside of a transaction.
    NoTransaction,
    /// `SELECT` of a database other than 0 to 15.
    OtherDatabase,
    /// The pattern of `KEYS` or `SCAN` is too long.
    PatternTooLong,
    /// The client has sent too much without reading a reply.
    PipelineTooLong,
    /// A transaction or a script does not name exactly one key.
    SeveralKeys,
    /// Options that Redis does not know, or that exclude each other.
    Syntax,
    /// The item or the whole request is too large.
    TooLarge,
    /// The request has more than [`crate::RESP_ARGUMENTS_MAX`] arguments.
    TooManyArguments,
    /// The `EXEC` of a transaction in which a command was refused.
    TransactionAborted,
    /// `HELLO` with a version other than 2 and 3.
    UnknownVersion,
    /// This command is not served.
    UnsupportedCommand(RespName),
    /// This option or subcommand is not served.
    UnsupportedOption(RespName),
    /// The script with this digest is not known.
    UnsupportedScript(RespName),
    /// This command has too few or too many arguments.
    WrongArgumentCount(RespName),
}

impl RespError {
    /// The reply without `-` and CRLF, in which `{}` stands for a word of the request; empty if there
    /// is no reply.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::AuthRequired => "NOAUTH Authentication required.",
            Self::BadExpiry(_) => "ERR invalid expire time in '{}' command",
            Self::BadCursor => "ERR invalid cursor",
            Self::BadFrame => "ERR Protocol error: expected an array of bulk strings, or a line",
            Self::BadKey => {
                "LIMIT a key must have 1 to 250 bytes, and up to 244 outside database 0"
            }
            Self::DumpNotAllowed => "NOPERM -X forbids listing keys",
            Self::Failed(StepError::FieldNotAnInteger) => "ERR hash value is not an integer",
            Self::Failed(StepError::NotAnInteger) | Self::NotAnInteger => {
                "ERR value is not an integer or out of range"
            }
            Self::Failed(StepError::Overflow) => "ERR increment or decrement would overflow",
            Self::Failed(StepError::WrongType) => {
                "WRONGTYPE Operation against a key holding the wrong kind of value"
            }
            Self::Ignored => "",
            Self::InlineEscape => "UNSUPPORTED an inline command must not have escapes",
            Self::Isolated => {
                "MASTERDOWN this endpoint is cut off from its cluster, or has fallen behind"
            }
            Self::NestedMulti => "ERR MULTI calls can not be nested",
            Self::NoSuchKey => "ERR no such key",
            Self::NoTransaction => "ERR EXEC or DISCARD without MULTI",
            Self::OtherDatabase => "UNSUPPORTED raftcached has only the databases 0 to 15",
            Self::PatternTooLong => "LIMIT a pattern must have at most 512 bytes",
            Self::PipelineTooLong => {
                "LIMIT pipeline too long: this command and all later ones were not executed"
            }
            Self::NoMemory => "LIMIT the buffer memory is too small for this command or its reply",
            Self::SeveralKeys => "UNSUPPORTED a transaction or a script must name exactly one key",
            Self::Syntax => "ERR syntax error",
            Self::TooLarge => "LIMIT the item is larger than -I allows",
            Self::TooManyArguments => "LIMIT a command must have at most 262144 arguments",
            Self::TransactionAborted => {
                "EXECABORT nothing was executed, because a command was refused"
            }
            Self::UnknownVersion => "NOPROTO unsupported protocol version",
            Self::UnsupportedCommand(name) if matches!(name.as_str(), "cluster" | "sentinel") => {
                "UNSUPPORTED raftcached does not have the command '{}': configure a standalone \
                 server"
            }
            Self::UnsupportedCommand(_) => "UNSUPPORTED raftcached does not have the command '{}'",
            Self::UnsupportedOption(_) => "UNSUPPORTED raftcached does not have the option '{}'",
            Self::UnsupportedScript(_) => {
                "UNSUPPORTED raftcached does not know the script whose SHA-1 begins with {}"
            }
            Self::WrongArgumentCount(_) => "ERR wrong number of arguments for '{}' command",
        }
    }

    /// The word of the request that the reply names.
    pub(crate) fn name(&self) -> &[u8] {
        let (Self::BadExpiry(name)
        | Self::UnsupportedCommand(name)
        | Self::UnsupportedOption(name)
        | Self::UnsupportedScript(name)
        | Self::WrongArgumentCount(name)) = self
        else {
            return &[];
        };
        name.as_str().as_bytes()
    }

    /// Whether the connection is closed. Some clients ignore a failed `SELECT`, and would go on to
    /// flush database 0 in the place of their own.
    pub(super) fn closes(self) -> bool {
        matches!(self, Self::BadFrame | Self::OtherDatabase)
    }
}

/// The reply without `-` and CRLF.
impl std::fmt::Display for RespError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (before, behind) = self.text().split_once("{}").unwrap_or((self.text(), ""));
        write!(f, "{before}{}{behind}", self.name().escape_ascii())
    }
}

/// The beginning of a word of a request, in lower case and safe to stand in a reply line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RespName {
    bytes: [u8; 22],
    len: u8,
}

impl RespName {
    /// The name of the command at the front of `input`, with its subcommand if it has such. A word
    /// that cannot be a command may be a client's data, and is named `other`.
    pub fn of_command(input: &[u8]) -> Self {
        let is_name = |word: &&[u8]| {
            let is_letter = |byte: &u8| byte.is_ascii_alphabetic() || b"._-".contains(byte);
            (1..=20).contains(&word.len()) && word.iter().all(is_letter)
        };
        let mut words = first_words(input).take_while(is_name);
        let mut name = Self::of(words.next().unwrap_or(b"other"));
        if let ("client" | "config" | "script", Some(subcommand)) = (name.as_str(), words.next()) {
            name.extend(b"|");
            name.extend(subcommand);
        }
        name
    }

    /// The beginning of `word`.
    pub fn of(word: &[u8]) -> Self {
        let mut name = Self { bytes: [0; _], len: 0 };
        name.extend(word);
        name
    }

    /// Printable ASCII without blanks.
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.bytes.split_at(self.len.into()).0).unwrap_or_default()
    }

    fn extend(&mut self, word: &[u8]) {
        for (shown, byte) in self.bytes.iter_mut().skip(self.len.into()).zip(word) {
            *shown = if byte.is_ascii_graphic() { byte.to_ascii_lowercase() } else { b'?' };
            self.len += 1;
        }
    }
}
