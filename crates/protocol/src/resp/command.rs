//! Turns the arguments of a Redis command into a request.

use operation::{Delete, Expiry, KEY_LEN_MAX, Store, StoreMode, UnixMillis};

use super::{Arguments, RespError, RespName, RespRequest, script};
use crate::{Admin, Keys, Request, RespVersion};

/// A request, and its [`crate::RespReply::is_counted`].
pub(super) type Parsed<'a> = Result<(Request<'a>, bool), RespError>;

/// Parses the command that the client wrote as `word`; `name` is its [`keyword`].
#[inline]
pub(super) fn parse<'a>(
    name: &[u8],
    word: &'a [u8],
    arguments: Arguments<'a>,
    version: RespVersion,
) -> Parsed<'a> {
    let mut command = Command { word, arguments };
    let request = match name {
        b"GET" => Request::Get { keys: Keys::one(command.only_key()?) },
        b"SET" => command.set()?,
        b"SETEX" => command.set_expiring(Time::Seconds)?,
        b"PSETEX" => command.set_expiring(Time::Millis)?,
        b"SETNX" => {
            let [key, value] = command.exactly()?;
            return Ok((store(StoreMode::Add, key, value, Expiry::Never)?, true));
        }
        b"GETEX" => command.get_and_touch()?,
        b"EXPIRE" => command.touch(Time::Seconds)?,
        b"PEXPIRE" => command.touch(Time::Millis)?,
        b"EXPIREAT" => command.touch(Time::UnixSeconds)?,
        b"PEXPIREAT" => command.touch(Time::UnixMillis)?,
        b"DEL" | b"UNLINK" if arguments.len() == 1 => delete(command.only_key()?),
        b"DEL" | b"UNLINK" => Request::Resp(RespRequest::DeleteAll(command.keys()?)),
        b"DELEX" => command.delete_on_condition()?,
        b"DELIFEQ" => command.exactly().and_then(delete_if_equal)?,
        b"EVAL" => command.unlock(script::is_unlock)?,
        b"EVALSHA" => command.unlock(script::is_digest_of_unlock)?,
        b"EXISTS" => Request::Resp(RespRequest::Exists(command.keys()?)),
        b"MGET" => Request::Resp(RespRequest::GetAll(command.keys()?)),
        b"PERSIST" => Request::Resp(RespRequest::Persist(command.only_key()?)),
        b"TTL" => Request::Resp(RespRequest::Ttl { key: command.only_key()?, unit_ms: 1000 }),
        b"PTTL" => Request::Resp(RespRequest::Ttl { key: command.only_key()?, unit_ms: 1 }),
        b"FLUSHALL" | b"FLUSHDB" => command.flush()?,
        b"AUTH" => command.authenticate()?,
        b"CLIENT" => command.client()?,
        b"HELLO" => command.hello(version)?,
        b"INFO" => Request::Resp(RespRequest::Info),
        b"PING" if arguments.len() == 0 => Request::Resp(RespRequest::Ping),
        b"ECHO" | b"PING" => {
            let [message] = command.exactly()?;
            Request::Resp(RespRequest::Echo(message))
        }
        b"QUIT" => Request::Admin(Admin::Quit),
        b"SELECT" => match command.exactly()? {
            [b"0"] => Request::Admin(Admin::NoEffect),
            [_] => return Err(RespError::OtherDatabase),
        },
        _ => return Err(RespError::UnsupportedCommand(RespName::of(word))),
    };
    Ok((request, false))
}

/// `word` in upper case, or nothing if `word` is too long to be a keyword.
#[inline]
pub(super) fn keyword<'b>(word: &[u8], buffer: &'b mut [u8; KEYWORD_LEN_MAX]) -> &'b [u8] {
    let Some(upper) = buffer.get_mut(..word.len()) else { return &[] };
    upper.iter_mut().zip(word).for_each(|(upper, byte)| *upper = byte.to_ascii_uppercase());
    upper
}

/// The name of a command as the client wrote it, and the arguments that have not been read.
struct Command<'a> {
    word: &'a [u8],
    arguments: Arguments<'a>,
}

/// The meaning of the number that gives an item its expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Time {
    Seconds,
    Millis,
    UnixSeconds,
    UnixMillis,
}

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct Options {
    mode: StoreMode,
    expiry: Option<Expiry>,
}

impl<'a> Command<'a> {
    fn wrong_count(&self) -> RespError {
        RespError::WrongArgumentCount(RespName::of(self.word))
    }

    /// The next `N` arguments.
    #[inline]
    fn take<const N: usize>(&mut self) -> Result<[&'a [u8]; N], RespError> {
        if self.arguments.len() < N {
            return Err(self.wrong_count());
        }
        Ok(std::array::from_fn(|_| self.arguments.next().unwrap_or_default()))
    }

    /// The last `N` arguments.
    #[inline]
    fn exactly<const N: usize>(&mut self) -> Result<[&'a [u8]; N], RespError> {
        if self.arguments.len() == N { self.take() } else { Err(self.wrong_count()) }
    }

    #[inline]
    fn only_key(&mut self) -> Result<&'a [u8], RespError> {
        self.exactly().and_then(|[key]| checked(key))
    }

    /// All remaining arguments, as at least one key.
    fn keys(&mut self) -> Result<Arguments<'a>, RespError> {
        let keys = self.arguments;
        if keys.len() == 0 {
            return Err(self.wrong_count());
        }
        self.arguments.try_for_each(|key| checked(key).map(drop)).map(|()| keys)
    }

    #[inline]
    fn set(&mut self) -> Result<Request<'a>, RespError> {
        let [key, value] = self.take()?;
        let Options { mode, expiry } = self.options(true)?;
        store(mode, key, value, expiry.unwrap_or_default())
    }

    fn set_expiring(&mut self, time: Time) -> Result<Request<'a>, RespError> {
        let [key, number, value] = self.exactly()?;
        store(StoreMode::Set, key, value, self.positive_expiry(time, number)?)
    }

    fn get_and_touch(&mut self) -> Result<Request<'a>, RespError> {
        let [key] = self.take()?;
        let (options, keys) = (self.options(false)?, Keys::one(checked(key)?));
        Ok(match options.expiry {
            Some(expiry) => Request::GetAndTouch { expiry, keys },
            None => Request::Get { keys },
        })
    }

    /// As in Redis, an option may be repeated, and then its last number counts.
    #[inline]
    fn options(&mut self, is_set: bool) -> Result<Options, RespError> {
        let (mut options, mut timed) = (Options::default(), None);
        while let Some(word) = self.arguments.next() {
            let mut buffer = [0; KEYWORD_LEN_MAX];
            match (keyword(word, &mut buffer), is_set) {
                (b"NX", true) if options.mode != StoreMode::Replace => {
                    options.mode = StoreMode::Add;
                }
                (b"XX", true) if options.mode != StoreMode::Add => {
                    options.mode = StoreMode::Replace;
                }
                (b"PERSIST", false) if timed.is_none() => options.expiry = Some(Expiry::Never),
                (b"GET" | b"KEEPTTL" | b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE", true) => {
                    return Err(RespError::UnsupportedOption(RespName::of(word)));
                }
                (name, _) => {
                    let is_free = |time: &Time| {
                        options.expiry.is_none() && timed.is_none_or(|(given, _)| given == *time)
                    };
                    let time = Time::named(name).filter(is_free);
                    timed = Some(time.zip(self.arguments.next()).ok_or(RespError::Syntax)?);
                }
            }
        }
        if let Some((time, number)) = timed {
            options.expiry = Some(self.positive_expiry(time, number)?);
        }
        Ok(options)
    }

    fn touch(&mut self, time: Time) -> Result<Request<'a>, RespError> {
        let [key, number] = self.take()?;
        if let Some(option) = self.arguments.next() {
            return Err(RespError::UnsupportedOption(RespName::of(option)));
        }
        Ok(Request::Touch { expiry: self.expiry(time, number)?, key: checked(key)? })
    }

    /// Unlike an exptime, 0 means now, and more than 30 days are still a lifetime.
    fn expiry(&self, time: Time, number: &[u8]) -> Result<Expiry, RespError> {
        let unit_ms = if matches!(time, Time::Seconds | Time::UnixSeconds) { 1000 } else { 1 };
        let ms = integer(number)?.checked_mul(unit_ms).ok_or_else(|| self.bad_expiry())?;
        Ok(match (u64::try_from(ms), time) {
            (Ok(0) | Err(_), _) => Expiry::Now,
            (Ok(ms), Time::Seconds | Time::Millis) => Expiry::AfterMillis(ms),
            (Ok(ms), Time::UnixSeconds | Time::UnixMillis) => Expiry::At(UnixMillis(ms)),
        })
    }

    fn positive_expiry(&self, time: Time, number: &[u8]) -> Result<Expiry, RespError> {
        let expiry = self.expiry(time, number)?;
        if expiry == Expiry::Now { Err(self.bad_expiry()) } else { Ok(expiry) }
    }

    fn bad_expiry(&self) -> RespError {
        RespError::BadExpiry(RespName::of(self.word))
    }

    fn delete_on_condition(&mut self) -> Result<Request<'a>, RespError> {
        if self.arguments.len() == 1 {
            return self.only_key().map(delete);
        }
        let [key, condition, value] = self.exactly()?;
        if !condition.eq_ignore_ascii_case(b"IFEQ") {
            return Err(RespError::UnsupportedOption(RespName::of(condition)));
        }
        delete_if_equal([key, value])
    }

    fn unlock(&mut self, is_known: fn(&[u8]) -> bool) -> Result<Request<'a>, RespError> {
        let [script, key_count] = self.take()?;
        match (key_count, self.exactly()) {
            (b"1", Ok(key_and_value)) if is_known(script) => delete_if_equal(key_and_value),
            _ => Err(RespError::UnsupportedScript),
        }
    }

    fn flush(&mut self) -> Result<Request<'a>, RespError> {
        let is_mode =
            |word: &[u8]| word.eq_ignore_ascii_case(b"SYNC") || word.eq_ignore_ascii_case(b"ASYNC");
        if 1 < self.arguments.len() || !self.arguments.all(is_mode) {
            return Err(RespError::Syntax);
        }
        Ok(Request::FlushAll { expiry: Expiry::Now })
    }

    fn authenticate(&mut self) -> Result<Request<'a>, RespError> {
        let [user, password] = if self.arguments.len() == 1 {
            self.take().map(|[password]| [DEFAULT_USER, password])?
        } else {
            self.exactly()?
        };
        Ok(Request::Admin(Admin::Authenticate { user, password }))
    }

    /// Names that clients give themselves are accepted and not kept.
    fn client(&mut self) -> Result<Request<'a>, RespError> {
        let [subcommand] = self.take()?;
        match keyword(subcommand, &mut [0; KEYWORD_LEN_MAX]) {
            b"SETINFO" => self.exactly::<2>().map(drop),
            b"SETNAME" => self.exactly::<1>().map(drop),
            _ => Err(RespError::UnsupportedOption(RespName::of(subcommand))),
        }?;
        Ok(Request::Admin(Admin::NoEffect))
    }

    fn hello(&mut self, current: RespVersion) -> Result<Request<'a>, RespError> {
        let version = match self.arguments.next() {
            None => current,
            Some(b"2") => RespVersion::Two,
            Some(b"3") => RespVersion::Three,
            Some(_) => return Err(RespError::UnknownVersion),
        };
        let mut login = None;
        while let Some(option) = self.arguments.next() {
            match keyword(option, &mut [0; KEYWORD_LEN_MAX]) {
                b"AUTH" => self.take().map(|[user, password]| login = Some((user, password))),
                b"SETNAME" => self.take::<1>().map(drop),
                _ => Err(RespError::Syntax),
            }?;
        }
        Ok(Request::Resp(RespRequest::Hello { version, login }))
    }
}

impl Time {
    fn named(option: &[u8]) -> Option<Self> {
        match option {
            b"EX" => Some(Self::Seconds),
            b"PX" => Some(Self::Millis),
            b"EXAT" => Some(Self::UnixSeconds),
            b"PXAT" => Some(Self::UnixMillis),
            _ => None,
        }
    }
}

#[inline]
fn store<'a>(
    mode: StoreMode,
    key: &'a [u8],
    value: &'a [u8],
    expiry: Expiry,
) -> Result<Request<'a>, RespError> {
    Ok(Request::Store(Store { mode, key: checked(key)?, expiry, value, ..Store::default() }))
}

fn delete(key: &[u8]) -> Request<'_> {
    Request::Delete(Delete { key, ..Delete::default() })
}

fn delete_if_equal([key, value]: [&[u8]; 2]) -> Result<Request<'_>, RespError> {
    Ok(Request::Resp(RespRequest::DeleteIfEqual { key: checked(key)?, value }))
}

#[inline]
fn checked(key: &[u8]) -> Result<&[u8], RespError> {
    if (1..=KEY_LEN_MAX).contains(&key.len()) { Ok(key) } else { Err(RespError::BadKey) }
}

/// Redis takes only the shortest form of a number: no plus sign, no leading zero, no `-0`.
fn integer(text: &[u8]) -> Result<i64, RespError> {
    let is_shortest = matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text = str::from_utf8(text).ok().filter(|_| is_shortest);
    text.and_then(|text| text.parse().ok()).ok_or(RespError::NotAnInteger)
}

/// The length of `PEXPIREAT`, the longest name of a command or an option.
pub(super) const KEYWORD_LEN_MAX: usize = 9;
/// The user of an `AUTH` that has only a password.
const DEFAULT_USER: &[u8] = b"default";
