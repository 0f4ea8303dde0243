//! The Lua scripts that session stores, locks and rate limiters send.
//!
//! There is no interpreter. A script is known by its SHA-1 digest, and runs as steps with the same
//! effect on its one key. No step adds to a TTL, so the endpoint executes an [`Extension`] itself.

use operation::{Expiry, Step, StoreMode};
use sha1_smol::Sha1;

use super::command::{Command, TTL_MS_MAX, Time, integer};
use super::edit::{Compiled, Give, expire, expire_if_ttl, require, set};
use super::{Edit, RespError, RespName, RespRequest};
use crate::Shape;

/// The effect of a script. Each description begins with the arguments behind the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Script {
    /// `TOKEN`: deletes the key if it has the token.
    Unlock(Shape),
    /// `TOKEN`: as `Unlock`, with another reply for a lock that has expired.
    UnlockOrExpired,
    /// `TOKEN MS`: takes a lock that is free; an empty `MS` sets no TTL.
    Acquire,
    /// `VALUE TOKEN_LEN MS`: takes a lock that is free, or that begins with the same token.
    Lock,
    /// `TOKEN MS`: prolongs a lock that has the token.
    Prolong(Shape),
    /// `TOKEN MS`: as `Prolong`, but a time that is not positive leaves the TTL.
    ProlongOrKeep,
    /// `TOKEN SECONDS`: as `Prolong`, but a time that is not positive removes the TTL.
    ProlongOrPersist,
    /// `TOKEN MS`: as `Prolong`, and takes a lock that is free.
    ProlongOrAcquire,
    /// `TOKEN MS [REPLACES]`: see [`Extension`].
    Extend { has_replaces: bool, may_end: bool },
    /// `TOKEN`: reads the TTL of a lock that has the token.
    LockTtl(Shape),
    /// `VALUE SECONDS`: stores if the key is free.
    Add,
    /// `AMOUNT`: counts, but with `needs_item` creates no counter.
    Count { needs_item: bool },
    /// `SECONDS AMOUNT`: counts, and sets the TTL if the count began at 0.
    CountFromZero,
    /// `AMOUNT SECONDS`: counts, and sets the TTL if there is none.
    Consume,
    /// `[RESETS] MS`: counts one hit, and sets the TTL if there is none or `RESETS` is 1. With
    /// `restarts`, a count without a TTL begins again.
    Hit { has_resets: bool, restarts: bool },
    /// Reads the count and its TTL.
    Hits,
    /// `ABSOLUTE SLIDING SECONDS DATA`: stores an entry of ASP.NET's cache; -1 seconds set no TTL.
    CacheEntry,
}

/// `Lock.extend` of redis-py, which changes the TTL of a lock that has one and has the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extension<'a> {
    /// The item's key.
    pub key: &'a [u8],
    /// The value that the item must have.
    pub token: &'a [u8],
    ms: i64,
    /// Whether `ms` is added to the TTL, instead of replacing it.
    adds: bool,
    /// Whether a new TTL that is not positive ends the lock, instead of being ignored.
    may_end: bool,
}

impl Extension<'_> {
    /// The new expiry of a lock with this TTL; `None` if the lock stays as it is.
    pub fn expiry(&self, ttl_ms: u64) -> Option<Expiry> {
        match if self.adds { ttl_ms } else { 0 }.saturating_add_signed(self.ms) {
            0 => self.may_end.then_some(Expiry::Now),
            ms => Some(Expiry::AfterMillis(ms.min(TTL_MS_MAX))),
        }
    }
}

static KNOWN: [(&str, Script); 37] = [
    // The session handler of phpredis.
    ("b70c2384248f88e6b75b9f89241a180f856ad852", Script::Unlock(Shape::Sum)),
    // Laravel.
    ("647c65a442733a1aa440f99908d249d13b4d6c4a", Script::Unlock(Shape::Sum)),
    ("a08c9c69b7c07ae2485190873b90d128a23e502d", Script::Add),
    ("d5f94f1848f0c54fff99d99dbc4d54184a157c02", Script::ProlongOrPersist),
    // The `Lock` of redis-py: `acquire` of 2.10, and `release`.
    ("5688a2541c9edd77746bcd2385e65ff3639a664f", Script::Acquire),
    ("c3f8721cbb97f72bc19e972846bd7aaf91901658", Script::Unlock(Shape::Sum)),
    // Its `reacquire`: up to 8.1, and 8.2.
    ("1cac51482acf5858da00f6d685d68f886cd6b6b2", Script::Prolong(Shape::Sum)),
    ("86adac77e1e4eac7090cbbe12386ad98a2b4124c", Script::ProlongOrKeep),
    // Its `extend`: before 3.5, up to 8.1, and 8.2.
    (
        "4a484ac024e9b025224cd9f8e1d59dbf3c15d00d",
        Script::Extend { has_replaces: false, may_end: true },
    ),
    (
        "a4e8783852e6b949f9ef3a97212805108459a890",
        Script::Extend { has_replaces: true, may_end: true },
    ),
    (
        "f335028e570b0f7f958d558097d9857b8dd9b09b",
        Script::Extend { has_replaces: true, may_end: false },
    ),
    // django-redis 4.12 to 7.0.
    ("f4a7da3e5d8ea3b46642af08427151cae0190400", Script::Count { needs_item: true }),
    ("4d15273b16b10c15e1d9202cbe93c959ab7d250b", Script::Count { needs_item: false }),
    // `Unlock` of redsync: 1.4 to 4.11, and to 4.18.
    ("00583931c4e4d483f6233879c133c71ed5393f9d", Script::Unlock(Shape::Sum)),
    ("e950836ed1e694540c503ef9972b8de518044d3b", Script::UnlockOrExpired),
    // Its `Extend`: 1.4, version 4, and with `WithSetNXOnExtend`.
    ("53692746b44cae854b8dfa32b177218bbe40baee", Script::Prolong(Shape::Sum)),
    ("d75bb8b5bd13532ddedd17762e772346e39b321e", Script::Prolong(Shape::Sum)),
    ("b6b55c439e02c6f52ffb8be7ec8c0d0ac816ea79", Script::ProlongOrAcquire),
    // bsm/redislock 0.9, in oauth2-proxy.
    ("80a1b5f2cfccec3b7119ba7721d2127682b691a7", Script::Lock),
    ("a7aba3bc5d6e99b3003da8b9d80a63b9f4092ecf", Script::Prolong(Shape::Sum)),
    ("cf0e94b2e9ffc7e04395cf88f7583fc309985910", Script::Unlock(Shape::Sum)),
    ("6484da7d58920897fdc22b7f9afd1a3d47524ea8", Script::LockTtl(Shape::FirstOr(-3))),
    // bsm/redislock 0.10.
    ("eb0c00d98f6f33b4262419a509002884540f30be", Script::Lock),
    ("5a22d7e8431313862816d4416b5e46dd70fc340d", Script::Prolong(Shape::OkOrNull)),
    ("9470c810040e272ee6c579d8d4331aaf6332a7b1", Script::Unlock(Shape::OkOrNull)),
    ("66e1084c2d842a7e8c271925aae90219fac4e129", Script::LockTtl(Shape::NotNegative)),
    // limits 2.8 to 5.8, in Flask-Limiter.
    ("628bd136a573a06b346879695681af12ccef300f", Script::CountFromZero),
    // rate-limiter-flexible 2.4 to 11.7.
    ("a1de965f42e177aa339706bd580f049065eca79a", Script::Consume),
    // rate-limit-redis, for express-rate-limit: 4.0 to 4.2.0, to 4.2.2, to 5.0, 6.0, and all.
    ("3f424a504987d231baa2e19159bb5def8ad32f87", Script::Hit { has_resets: true, restarts: false }),
    ("b829ec02dca78a148dfc75dd3c86f488ed007c68", Script::Hit { has_resets: true, restarts: false }),
    ("81dbecea94d2d10514719b20ed51faf711529d9d", Script::Hit { has_resets: true, restarts: true }),
    ("895b92e1712734e1b464999be23953485475357b", Script::Hit { has_resets: false, restarts: true }),
    ("6aeb97ed6086dcdeafdc6fda3999a0d0e38ec96a", Script::Hits),
    // ASP.NET up to .NET 8: with `HSET` and with `HMSET`, each built with LF and with CRLF.
    ("241ff9be272d2cc7ea3ff7a9c556b75e143d4c26", Script::CacheEntry),
    ("3915ee22fda531a1d5661f2523d0443fd35ff0a4", Script::CacheEntry),
    ("19d6145c6bb04ad20392ffe92c1a0d333ed7564e", Script::CacheEntry),
    ("2cf3a5ca51adf9b3b3500002e73e176dc3c54e26", Script::CacheEntry),
];

/// The digest and the effect of the script with this `text`, or with `is_digest`, this digest. The
/// error names the digest, so that the log says which script is missing.
pub(super) fn find(text: &[u8], is_digest: bool) -> Result<(&'static str, Script), RespError> {
    let mut hex = [0; 40];
    if !is_digest {
        let nibbles = Sha1::from(text).digest().bytes().map(|byte| [byte >> 4, byte & 15]);
        for (digit, nibble) in hex.iter_mut().zip(nibbles.as_flattened()) {
            *digit = nibble + if *nibble < 10 { b'0' } else { b'a' - 10 };
        }
    }
    let digest = if is_digest { text } else { &hex };
    let known = KNOWN.iter().find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(digest));
    known.copied().ok_or_else(|| RespError::UnsupportedScript(RespName::of(digest)))
}

/// Takes the script and the key of an `EVAL` or `EVALSHA` from `command`.
fn begin<'a>(is_digest: bool, command: &mut Command<'a>) -> Result<(Script, &'a [u8]), RespError> {
    let [text, key_count] = command.take()?;
    let (_, script) = find(text, is_digest)?;
    if key_count != b"1" {
        return Err(RespError::SeveralKeys);
    }
    let [key] = command.take()?;
    Ok((script, command.checked(key)?))
}

/// The request for an `EVAL` or `EVALSHA`.
pub(super) fn parse(is_digest: bool, whole: Command<'_>) -> Result<RespRequest<'_>, RespError> {
    let mut command = whole;
    Ok(match begin(is_digest, &mut command)? {
        (Script::Extend { has_replaces, may_end }, key) => {
            let [token, ms] = command.take()?;
            let ms = command.expiry(Time::Millis, ms).and_then(|_| integer(ms))?;
            let adds = !has_replaces || command.take()? == [b"0"];
            RespRequest::Extend(Extension { key, token, ms, adds, may_end })
        }
        _ => RespRequest::Edit(Edit(whole)),
    })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`compile_lock` has the others")]
pub(super) fn compile<'a>(
    is_digest: bool,
    mut command: Command<'a>,
    give: Give<'_, 'a>,
) -> Compiled<'a> {
    let (script, key) = begin(is_digest, &mut command)?;
    let mut all = |steps: &[Step<'a>], shape| {
        steps.iter().copied().for_each(&mut *give);
        Ok((key, shape))
    };
    let of = command;
    match script {
        Script::Count { needs_item } => {
            let count = Step::Count(command.take().and_then(|[amount]| integer(amount))?);
            if needs_item {
                return all(&[Step::Require { value: b"", is_prefix: true }, count], Shape::First);
            }
            all(&[count], Shape::First)
        }
        Script::Add => {
            let [value, seconds] = command.take()?;
            let ttl = of.positive_expiry(Time::Seconds, seconds)?;
            all(&[set(StoreMode::Add, value, ttl)], Shape::First)
        }
        Script::CountFromZero => {
            let [seconds, amount] = command.take()?;
            let ttl = of.expiry(Time::Seconds, seconds)?;
            all(&[Step::Count(integer(amount)?), require(amount), expire(ttl)], Shape::First)
        }
        Script::Consume => {
            let [amount, seconds] = command.take()?;
            let start = expire_if_ttl(of.positive_expiry(Time::Seconds, seconds)?, false);
            all(&[Step::Count(integer(amount)?), start, Step::Ttl], Shape::CountAndTtl)
        }
        Script::Hit { has_resets, restarts } => {
            let resets = has_resets && command.take()? == [b"1"];
            let ttl = command.take().and_then(|[ms]| of.positive_expiry(Time::Millis, ms))?;
            let start = if resets { expire(ttl) } else { expire_if_ttl(ttl, false) };
            let first = if restarts { expire_if_ttl(Expiry::Now, false) } else { Step::Exists };
            all(&[first, Step::Count(1), start, Step::Ttl], Shape::CountAndTtl)
        }
        Script::Hits => all(&[Step::Get, Step::Ttl], Shape::Array),
        Script::CacheEntry => {
            let [absolute, sliding, seconds, data] = command.take()?;
            let fields = [("absexp", absolute), ("sldexp", sliding), ("data", data)];
            let [a, b, c] = fields.map(|(field, value)| Step::SetField {
                field: field.as_bytes(),
                value,
                only_new: false,
            });
            if seconds == b"-1" {
                return all(&[a, b, c], Shape::One);
            }
            all(&[a, b, c, expire(of.expiry(Time::Seconds, seconds)?)], Shape::One)
        }
        _ => compile_lock(script, command, all),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "an `Extension` has no steps")]
fn compile_lock<'a>(
    script: Script,
    mut command: Command<'a>,
    mut all: impl FnMut(&[Step<'a>], Shape) -> Compiled<'a>,
) -> Compiled<'a> {
    let of = command;
    match script {
        Script::Unlock(shape) => all(&[require(command.take::<1>()?[0]), Step::Delete], shape),
        Script::Lock => {
            let [value, token_len, ms] = command.take()?;
            let ttl = of.positive_expiry(Time::Millis, ms)?;
            let token = usize::try_from(integer(token_len)?).ok().and_then(|len| value.get(..len));
            let is_own = Step::Require { value: token.unwrap_or(value), is_prefix: true };
            let [take, renew] = [StoreMode::Add, StoreMode::Set].map(|mode| set(mode, value, ttl));
            all(&[take, is_own, renew], Shape::OkOrNull)
        }
        Script::Prolong(shape) => {
            let [token, ms] = command.take()?;
            all(&[require(token), expire(of.expiry(Time::Millis, ms)?)], shape)
        }
        Script::LockTtl(shape) => all(&[require(command.take::<1>()?[0]), Step::Ttl], shape),
        Script::UnlockOrExpired => {
            all(&[Step::Exists, require(command.take::<1>()?[0]), Step::Delete], Shape::Last)
        }
        Script::Acquire => {
            let [token, ms] = command.take()?;
            let ttl = if ms.is_empty() { Expiry::Never } else { of.expiry(Time::Millis, ms)? };
            all(&[set(StoreMode::Add, token, ttl)], Shape::Sum)
        }
        Script::ProlongOrKeep => {
            let [token, ms] = command.take()?;
            let ttl = of.expiry(Time::Millis, ms)?;
            let prolong = if ttl == Expiry::Now { Step::Exists } else { expire(ttl) };
            all(&[require(token), prolong], Shape::Sum)
        }
        Script::ProlongOrPersist => {
            let [token, seconds] = command.take()?;
            let ttl = of.expiry(Time::Seconds, seconds)?;
            let ttl = if ttl == Expiry::Now { Expiry::Never } else { ttl };
            all(&[require(token), expire(ttl)], Shape::Sum)
        }
        Script::ProlongOrAcquire => {
            let [token, ms] = command.take()?;
            let ttl = of.positive_expiry(Time::Millis, ms)?;
            all(&[set(StoreMode::Add, token, ttl), require(token), expire(ttl)], Shape::Last)
        }
        _ => Err(RespError::UnsupportedCommand(RespName::of(of.word))),
    }
}
