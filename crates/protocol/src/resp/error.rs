//! The reasons for refusing a Redis command.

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
    /// The bytes are not an array of bulk strings.
    BadFrame,
    /// A key is empty or longer than [`operation::KEY_LEN_MAX`].
    BadKey,
    /// Input that gets no reply: an empty request, or the rest of a refused one.
    Ignored,
    /// A command between a refused `MULTI` and its end.
    InTransaction,
    /// An argument is not a decimal number of 64 bits.
    NotAnInteger,
    /// `SELECT` of a database other than 0.
    OtherDatabase,
    /// Options that Redis does not know, or that exclude each other.
    Syntax,
    /// The item or the whole request is too large.
    TooLarge,
    /// The request has more than [`crate::RESP_ARGUMENTS_MAX`] arguments.
    TooManyArguments,
    /// The `EXEC` or `DISCARD` of a refused `MULTI`.
    TransactionEnd,
    /// `HELLO` with a version other than 2 and 3.
    UnknownVersion,
    /// This command is not served.
    UnsupportedCommand(RespName),
    /// This option or subcommand is not served.
    UnsupportedOption(RespName),
    /// A script other than the unlock scripts.
    UnsupportedScript,
    /// This command has too few or too many arguments.
    WrongArgumentCount(RespName),
}

impl RespError {
    /// The reply without `-` and CRLF, in which `{}` stands for [`RespError::name`]; empty if there
    /// is no reply.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::AuthRequired => "NOAUTH Authentication required.",
            Self::BadExpiry(_) => "ERR invalid expire time in '{}' command",
            Self::BadFrame => "ERR Protocol error: this port expects RESP arrays of bulk strings",
            Self::BadKey => "LIMIT a key must have 1 to 250 bytes",
            Self::Ignored => "",
            Self::InTransaction => "UNSUPPORTED not executed: MULTI was refused, send DISCARD",
            Self::NotAnInteger => "ERR value is not an integer or out of range",
            Self::OtherDatabase => "UNSUPPORTED raftcached has only database 0",
            Self::Syntax => "ERR syntax error",
            Self::TooLarge => "LIMIT the item is larger than -I allows",
            Self::TooManyArguments => "LIMIT a command must have at most 1024 arguments",
            Self::TransactionEnd => "EXECABORT nothing was executed, because MULTI was refused",
            Self::UnknownVersion => "NOPROTO unsupported protocol version",
            Self::UnsupportedCommand(_) => "UNSUPPORTED raftcached does not have the command '{}'",
            Self::UnsupportedOption(_) => "UNSUPPORTED raftcached does not have the option '{}'",
            Self::UnsupportedScript => {
                "UNSUPPORTED raftcached runs only the unlock scripts of phpredis and Laravel"
            }
            Self::WrongArgumentCount(_) => "ERR wrong number of arguments for '{}' command",
        }
    }

    /// The word of the request that the reply names.
    pub(crate) fn name(&self) -> &[u8] {
        let (Self::BadExpiry(name)
        | Self::UnsupportedCommand(name)
        | Self::UnsupportedOption(name)
        | Self::WrongArgumentCount(name)) = self
        else {
            return &[];
        };
        name.bytes.get(..usize::from(name.len)).unwrap_or_default()
    }

    /// Whether the connection is closed. Some clients ignore a failed `SELECT`, and would go on to
    /// flush database 0 in the place of their own.
    pub(super) fn closes(self) -> bool {
        matches!(self, Self::BadFrame | Self::OtherDatabase)
    }
}

/// The beginning of a word of a request, in lower case and safe to stand in a reply line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RespName {
    bytes: [u8; 22],
    len: u8,
}

impl RespName {
    #[cold]
    pub(super) fn of(word: &[u8]) -> Self {
        let mut name = Self { bytes: [0; _], len: 0 };
        for (shown, byte) in name.bytes.iter_mut().zip(word) {
            *shown = if byte.is_ascii_graphic() { byte.to_ascii_lowercase() } else { b'?' };
            name.len += 1;
        }
        name
    }
}
