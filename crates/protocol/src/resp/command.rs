//! Turns the arguments of a Redis command into a request.

use operation::{Database, Delete, Expiry, Store, StoreMode, UnixMillis};

use super::{Arguments, Edit, RespError, RespName, RespRequest, Scan, script};
use crate::{Admin, Keys, Request, RespVersion};

/// A request, and its [`crate::RespReply::is_counted`].
pub(super) type Parsed<'a> = Result<(Request<'a>, bool), RespError>;

/// Parses `command`, whose [`keyword`] is `name`.
#[inline]
pub(super) fn parse<'a>(name: &[u8], mut command: Command<'a>, version: RespVersion) -> Parsed<'a> {
    let count = command.arguments.len();
    let request = match name {
        b"GET" => Request::Get { keys: Keys::one(command.only_key()?) },
        b"SET" => command.set()?,
        b"SETEX" => command.set_expiring(Time::Seconds)?,
        b"PSETEX" => command.set_expiring(Time::Millis)?,
        b"SETNX" => {
            let [key, value] = command.exactly()?;
            return Ok((command.store(StoreMode::Add, key, value, Expiry::Never)?, true));
        }
        b"GETEX" => command.get_and_touch()?,
        b"EXPIRE" if count <= 2 => command.touch(Time::Seconds)?,
        b"PEXPIRE" if count <= 2 => command.touch(Time::Millis)?,
        b"EXPIREAT" if count <= 2 => command.touch(Time::UnixSeconds)?,
        b"PEXPIREAT" if count <= 2 => command.touch(Time::UnixMillis)?,
        b"DEL" | b"UNLINK" | b"DELEX" if count == 1 => delete(command.only_key()?),
        b"FLUSHALL" => command.flush().map(|()| Request::FlushAll { expiry: Expiry::Now })?,
        b"AUTH" => command.authenticate()?,
        b"CLIENT" => command.client()?,
        b"QUIT" => Request::Admin(Admin::Quit),
        _ => Request::Resp(parse_own(name, command, version)?),
    };
    Ok((request, false))
}

/// Parses a command that memcached does not have.
#[inline(never)]
fn parse_own<'a>(
    name: &[u8],
    mut command: Command<'a>,
    version: RespVersion,
) -> Result<RespRequest<'a>, RespError> {
    Ok(match name {
        b"HSET" | b"HMSET" | b"HSETNX" | b"HGET" | b"HMGET" | b"HGETALL" | b"HDEL" | b"HEXISTS"
        | b"HKEYS" | b"HVALS" | b"HLEN" | b"HINCRBY" | b"INCR" | b"INCRBY" | b"DECR"
        | b"DECRBY" | b"TYPE" | b"GETDEL" | b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT" => {
            RespRequest::Edit(Edit(command))
        }
        b"DEL" | b"UNLINK" => RespRequest::DeleteAll(command.keys()?),
        b"DELEX" => command.delete_on_condition()?,
        b"DELIFEQ" => {
            let [key, value] = command.exactly()?;
            RespRequest::DeleteIfEqual { key: command.database.sought(key), value }
        }
        b"EVAL" | b"EVALSHA" => script::parse(name == b"EVALSHA", command)?,
        b"SCRIPT" => command.script()?,
        b"EXISTS" if command.only_key_is_absent() => RespRequest::Exists(Arguments::ABSENT_KEY),
        b"EXISTS" => RespRequest::Exists(command.keys()?),
        b"MGET" => RespRequest::GetAll(command.keys()?),
        b"PERSIST" => RespRequest::Persist(command.only_key()?),
        b"TTL" => RespRequest::Ttl { key: command.only_key()?, unit_ms: 1000 },
        b"PTTL" => RespRequest::Ttl { key: command.only_key()?, unit_ms: 1 },
        b"RENAME" => {
            let [key, to] = command.exactly()?;
            RespRequest::Rename { key: command.database.sought(key), to: command.checked(to)? }
        }
        b"MULTI" => command.exactly().map(|[]| RespRequest::Multi)?,
        b"EXEC" => command.exactly().map(|[]| RespRequest::Exec)?,
        b"DISCARD" => command.exactly().map(|[]| RespRequest::Discard)?,
        b"UNWATCH" => command.exactly().map(|[]| RespRequest::Unwatch)?,
        b"DBSIZE" => command.exactly().map(|[]| RespRequest::Scan(Scan::COUNT))?,
        b"KEYS" => RespRequest::Scan(Scan::of_keys(command)?),
        b"SCAN" => RespRequest::Scan(Scan::of_scan(command)?),
        b"FLUSHDB" => command.flush().map(|()| RespRequest::FlushDatabase)?,
        b"HELLO" => command.hello(version)?,
        b"INFO" => RespRequest::Info(command.arguments),
        b"PING" if command.arguments.len() == 0 => RespRequest::Ping,
        b"ECHO" | b"PING" => command.exactly().map(|[message]| RespRequest::Echo(message))?,
        b"SELECT" => {
            let [number] = command.exactly()?;
            let number = operation::integer(number).and_then(|it| u8::try_from(it).ok());
            RespRequest::Select(number.and_then(Database::new).ok_or(RespError::OtherDatabase)?)
        }
        _ => return Err(RespError::UnsupportedCommand(RespName::of(command.word))),
    })
}

/// `word` in upper case. One that is too long to be a keyword may give nothing.
#[inline]
pub(super) fn keyword<'b>(word: &'b [u8], buffer: &'b mut [u8; KEYWORD_LEN_MAX]) -> &'b [u8] {
    if word.iter().all(u8::is_ascii_uppercase) {
        return word;
    }
    let Some(upper) = buffer.get_mut(..word.len()) else { return &[] };
    upper.copy_from_slice(word);
    upper.make_ascii_uppercase();
    upper
}

/// The name of a command as the client wrote it, and the arguments that have not been read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Command<'a> {
    pub(super) word: &'a [u8],
    pub(super) arguments: Arguments<'a>,
    pub(super) database: Database,
}

/// The meaning of the number that gives an item its expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Time {
    Seconds,
    Millis,
    UnixSeconds,
    UnixMillis,
}

/// The options of `SET` and `GETEX`.
#[derive(Default)]
pub(super) struct Options {
    pub(super) mode: StoreMode,
    pub(super) expiry: Option<Expiry>,
    pub(super) returns_old: bool,
    pub(super) keeps_ttl: bool,
}

impl<'a> Command<'a> {
    pub(super) fn wrong_count(&self) -> RespError {
        RespError::WrongArgumentCount(RespName::of(self.word))
    }

    /// The next `N` arguments.
    #[inline]
    pub(super) fn take<const N: usize>(&mut self) -> Result<[&'a [u8]; N], RespError> {
        if self.arguments.len() < N {
            return Err(self.wrong_count());
        }
        let mut taken = [&[][..]; N];
        for argument in &mut taken {
            *argument = self.arguments.next().unwrap_or_default();
        }
        Ok(taken)
    }

    /// The last `N` arguments.
    #[inline]
    pub(super) fn exactly<const N: usize>(&mut self) -> Result<[&'a [u8]; N], RespError> {
        if self.arguments.len() == N { self.take() } else { Err(self.wrong_count()) }
    }

    #[inline]
    fn only_key(&mut self) -> Result<&'a [u8], RespError> {
        self.exactly().map(|[key]| self.database.sought(key))
    }

    fn only_key_is_absent(mut self) -> bool {
        self.only_key() == Ok(Database::ABSENT_KEY)
    }

    /// All remaining arguments, as at least one key. Their user applies [`Database::sought`].
    fn keys(&mut self) -> Result<Arguments<'a>, RespError> {
        if self.arguments.len() == 0 { Err(self.wrong_count()) } else { Ok(self.arguments) }
    }

    /// The key of a command that may create an item.
    #[inline]
    pub(super) fn checked(&self, key: &'a [u8]) -> Result<&'a [u8], RespError> {
        if self.database.admits(key) { Ok(key) } else { Err(RespError::BadKey) }
    }

    #[inline]
    fn store(
        &self,
        mode: StoreMode,
        key: &'a [u8],
        value: &'a [u8],
        expiry: Expiry,
    ) -> Result<Request<'a>, RespError> {
        let key = self.checked(key)?;
        Ok(Request::Store(Store { mode, key, expiry, value, ..Store::default() }))
    }

    #[inline]
    fn set(&mut self) -> Result<Request<'a>, RespError> {
        let (whole, [key, value]) = (*self, self.take()?);
        let Options { mode, expiry, returns_old, keeps_ttl } = self.options(true)?;
        if returns_old || keeps_ttl {
            return Ok(Request::Resp(RespRequest::Edit(Edit(whole))));
        }
        self.store(mode, key, value, expiry.unwrap_or_default())
    }

    fn set_expiring(&mut self, time: Time) -> Result<Request<'a>, RespError> {
        let [key, number, value] = self.exactly()?;
        self.store(StoreMode::Set, key, value, self.positive_expiry(time, number)?)
    }

    fn get_and_touch(&mut self) -> Result<Request<'a>, RespError> {
        let [key] = self.take()?;
        let (options, keys) = (self.options(false)?, Keys::one(self.database.sought(key)));
        Ok(match options.expiry {
            Some(expiry) => Request::GetAndTouch { expiry, keys },
            None => Request::Get { keys },
        })
    }

    /// As in Redis, an option may be repeated, and then its last number counts.
    #[inline]
    pub(super) fn options(&mut self, is_set: bool) -> Result<Options, RespError> {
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
                (b"GET", true) => options.returns_old = true,
                (b"KEEPTTL", true) if timed.is_none() => options.keeps_ttl = true,
                (b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE", true) => {
                    return Err(RespError::UnsupportedOption(RespName::of(word)));
                }
                (name, _) => {
                    let is_free = |time: &Time| {
                        options.expiry.is_none()
                            && !options.keeps_ttl
                            && timed.is_none_or(|(given, _)| given == *time)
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
        let [key, number] = self.exactly()?;
        Ok(Request::Touch { expiry: self.expiry(time, number)?, key: self.database.sought(key) })
    }

    /// Unlike an exptime, 0 means now, and more than 30 days are still a lifetime.
    pub(super) fn expiry(&self, time: Time, number: &[u8]) -> Result<Expiry, RespError> {
        let unit_ms = if matches!(time, Time::Seconds | Time::UnixSeconds) { 1000 } else { 1 };
        let ms = integer(number)?.checked_mul(unit_ms).ok_or_else(|| self.bad_expiry())?;
        Ok(match (u64::try_from(ms), time) {
            (Ok(0) | Err(_), _) => Expiry::Now,
            (Ok(TTL_MS_MAX..), Time::Seconds | Time::Millis) => return Err(self.bad_expiry()),
            (Ok(ms), Time::Seconds | Time::Millis) => Expiry::AfterMillis(ms),
            (Ok(ms), Time::UnixSeconds | Time::UnixMillis) => Expiry::At(UnixMillis(ms)),
        })
    }

    pub(super) fn positive_expiry(&self, time: Time, number: &[u8]) -> Result<Expiry, RespError> {
        let expiry = self.expiry(time, number)?;
        if expiry == Expiry::Now { Err(self.bad_expiry()) } else { Ok(expiry) }
    }

    fn bad_expiry(&self) -> RespError {
        RespError::BadExpiry(RespName::of(self.word))
    }

    fn delete_on_condition(&mut self) -> Result<RespRequest<'a>, RespError> {
        let [key, condition, value] = self.exactly()?;
        if !condition.eq_ignore_ascii_case(b"IFEQ") {
            return Err(RespError::UnsupportedOption(RespName::of(condition)));
        }
        Ok(RespRequest::DeleteIfEqual { key: self.database.sought(key), value })
    }

    fn script(&mut self) -> Result<RespRequest<'a>, RespError> {
        let [subcommand] = self.take()?;
        match keyword(subcommand, &mut [0; KEYWORD_LEN_MAX]) {
            b"LOAD" => {
                let (digest, _) = self.exactly().and_then(|[text]| script::find(text, false))?;
                Ok(RespRequest::Echo(digest.as_bytes()))
            }
            b"EXISTS" => Ok(RespRequest::ScriptsExist(self.arguments)),
            _ => Err(RespError::UnsupportedOption(RespName::of(subcommand))),
        }
    }

    fn flush(&mut self) -> Result<(), RespError> {
        let is_mode =
            |word: &[u8]| word.eq_ignore_ascii_case(b"SYNC") || word.eq_ignore_ascii_case(b"ASYNC");
        if 1 < self.arguments.len() || !self.arguments.all(is_mode) {
            return Err(RespError::Syntax);
        }
        Ok(())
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
            b"TRACKING" if self.exactly().is_ok_and(is_on_request) => Ok(()),
            b"REPLY" if self.exactly().is_ok_and(|[it]| it.eq_ignore_ascii_case(b"ON")) => Ok(()),
            _ => Err(RespError::UnsupportedOption(RespName::of(subcommand))),
        }?;
        Ok(Request::Admin(Admin::NoEffect))
    }

    fn hello(&mut self, current: RespVersion) -> Result<RespRequest<'a>, RespError> {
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
        Ok(RespRequest::Hello { version, login })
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

/// With `ON OPTIN`, which valkey-go and rueidis send, a client caches nothing before a `CLIENT CACHING`.
fn is_on_request([state, mode]: [&[u8]; 2]) -> bool {
    state.eq_ignore_ascii_case(b"ON") && mode.eq_ignore_ascii_case(b"OPTIN")
}

fn delete(key: &[u8]) -> Request<'_> {
    Request::Delete(Delete { key, ..Delete::default() })
}

pub(super) fn integer(text: &[u8]) -> Result<i64, RespError> {
    operation::integer(text).ok_or(RespError::NotAnInteger)
}

/// Redis refuses a TTL whose end does not fit 63 bits. This one fits until the year 2109.
pub(super) const TTL_MS_MAX: u64 = (1 << 63) - (1 << 42);
/// The length of `PEXPIREAT`, the longest name of a command or an option.
pub(super) const KEYWORD_LEN_MAX: usize = 9;
/// The user of an `AUTH` that has only a password.
const DEFAULT_USER: &[u8] = b"default";
