//! Commands about the server and not about items.

use super::arguments::Arguments;
use super::number::{parse_i32, parse_u32};
use super::{CommandLine, REPLY, RequestResult};
use crate::step::Step;
use crate::words::Words;
use crate::{
    Admin, DumpClasses, DumpForm, ProtocolError, Request, StatsDetail, StatsTopic, WatchTopics,
};

impl<'a> CommandLine<'a, '_> {
    /// Validates `slabs`, which has no effect, because there are no slab pages to move.
    pub(super) fn slabs(&self, arguments: &Arguments<'a>) -> Step<'a> {
        let understood = match (arguments.get(0), arguments.count()) {
            (b"automove", 3) if arguments.get(1) == b"ratio" => Ok(true),
            (b"automove", 2 | 3) => {
                number(arguments.get(1)).map(|level| level <= AUTOMOVE_LEVEL_MAX)
            }
            (b"reassign", 3) => {
                let classes = parse_i32(arguments.get(1)).zip(parse_i32(arguments.get(2)));
                classes.map(|_| true).ok_or(ProtocolError::BadFormat)
            }
            _ => return self.refused(ProtocolError::UnknownCommand, REPLY),
        };
        self.answer(understood.and_then(no_effect), arguments.reply())
    }
}

/// Accepts a valid command without effect, and refuses an invalid one as unknown.
fn no_effect<'a>(understood: bool) -> RequestResult<'a> {
    if understood {
        Ok(Request::Admin(Admin::NoEffect))
    } else {
        Err(ProtocolError::UnknownCommand)
    }
}

/// Takes only known names, because the name is logged.
pub(super) fn announce<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    let mut tools = ["backup", "delete", "import", "restore"].into_iter();
    let tool = tools.find(|tool| tool.as_bytes() == arguments.get(0));
    Ok(Request::Admin(Admin::Announce(tool.ok_or(ProtocolError::UnknownCommand)?)))
}

pub(super) fn ended(words: Words<'_>) -> RequestResult<'_> {
    let keys = crate::Keys::words(words);
    let len = || keys.clone().map(crate::base64::decoded_len).sum::<Option<usize>>();
    let is_valid = keys.clone().nth(crate::ENDED_KEYS_MAX).is_none()
        && len().is_some_and(|len| len <= crate::ENDED_KEYS_LEN_MAX);
    is_valid.then_some(Request::Ended { keys }).ok_or(ProtocolError::BadFormat)
}

pub(super) fn verbosity<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    Ok(Request::Admin(Admin::Verbosity { level: number(arguments.get(0))? }))
}

pub(super) fn cache_memlimit<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    match parse_u32(arguments.get(0)) {
        None => Err(ProtocolError::UnknownCommand),
        Some(..8) => Err(ProtocolError::MemlimitTooSmall),
        Some(1_000_000_001..) => Err(ProtocolError::MemlimitNotMegabytes),
        Some(megabytes) => Ok(Request::CacheMemlimit { megabytes }),
    }
}

pub(super) fn shutdown<'a>(arguments: &Arguments<'a>) -> Request<'a> {
    let graceful = match (arguments.count(), arguments.get(0)) {
        (0, _) => Some(false),
        (1, b"graceful") => Some(true),
        _ => None,
    };
    Request::Admin(Admin::Shutdown { graceful })
}

/// The events to watch; `None` if there is an unknown word.
pub(super) fn watched(mut words: Words<'_>) -> Option<WatchTopics> {
    let topic = |word: &[u8]| match word {
        b"connevents" => Some(WatchTopics::CONNEVENTS),
        b"evictions" => Some(WatchTopics::EVICTIONS),
        b"fetchers" => Some(WatchTopics::FETCHERS),
        b"mutations" => Some(WatchTopics::MUTATIONS),
        b"proxyevents" | b"proxyreqs" | b"proxyuser" | b"rawcmds" | b"sysevents" => {
            Some(WatchTopics::NONE)
        }
        _ => None,
    };
    let first = words.next().unwrap_or(b"fetchers");
    words.try_fold(topic(first)?, |topics, word| Some(topics.with(topic(word)?)))
}

/// Parses `lru_crawler`. Only the dumps have an effect, because there is no crawler thread.
pub(super) fn lru_crawler<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    let argument = arguments.get(1);
    let form = match (arguments.get(0), arguments.count()) {
        (b"disable" | b"enable", 1) => return Ok(Request::Admin(Admin::NoEffect)),
        (b"crawl", 2) => return dump_classes(argument).map(|_| Request::Admin(Admin::NoEffect)),
        (b"metadump", 2) => DumpForm::Metadump,
        (b"mgdump", 2) => DumpForm::Mgdump,
        (b"sleep", 2) if CRAWLER_SLEEP_US_MAX < number(argument)? => {
            return Err(ProtocolError::BadCrawlerSleep);
        }
        (b"sleep" | b"tocrawl", 2) => {
            return number(argument).map(|_| Request::Admin(Admin::NoEffect));
        }
        _ => return Err(ProtocolError::UnknownCommand),
    };
    Ok(Request::Dump { form, classes: dump_classes(argument)? })
}

pub(super) fn lru<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    match (arguments.get(0), arguments.count()) {
        (b"tune", 5..) => {
            let share = |index| parse_u32(arguments.get(index));
            let age = |index| {
                let text = str::from_utf8(arguments.get(index)).ok()?;
                text.parse::<f64>().ok().filter(|age| !age.is_nan())
            };
            let (Some(hot), Some(warm), Some(hot_age), Some(warm_age)) =
                (share(1), share(2), age(3), age(4))
            else {
                return Err(ProtocolError::UnknownCommand);
            };
            if LRU_SHARE_MAX < hot.saturating_add(warm) {
                Err(ProtocolError::BadLruShares)
            } else if hot_age <= 0.0 || warm_age <= 0.0 {
                Err(ProtocolError::BadLruAges)
            } else {
                Ok(Request::Admin(Admin::NoEffect))
            }
        }
        (b"mode", 2..) => no_effect(matches!(arguments.get(1), b"flat" | b"segmented")),
        (b"temp_ttl", 2..) => no_effect(parse_i32(arguments.get(1)).is_some()),
        _ => Err(ProtocolError::UnknownCommand),
    }
}

pub(super) fn stats<'a>(arguments: &Arguments<'a>) -> RequestResult<'a> {
    let topic = match arguments.get(0) {
        b"" => StatsTopic::General,
        b"cachedump" if arguments.count() < 3 => return Err(ProtocolError::BadCommandLine),
        b"cachedump" => {
            let (class, limit) = (number(arguments.get(1))?, number(arguments.get(2))?);
            if SLAB_CLASSES <= class {
                return Err(ProtocolError::BadSlabClass);
            }
            StatsTopic::CacheDump { class, limit }
        }
        b"conns" => StatsTopic::Conns,
        b"detail" => match arguments.get(1) {
            b"dump" => StatsTopic::Detail(StatsDetail::Dump),
            b"off" => StatsTopic::Detail(StatsDetail::Off),
            b"on" => StatsTopic::Detail(StatsDetail::On),
            _ => return Err(ProtocolError::BadStatsDetail),
        },
        b"reset" => StatsTopic::Reset,
        b"settings" => StatsTopic::Settings,
        name => StatsTopic::named(name),
    };
    Ok(Request::Admin(Admin::Stats { topic }))
}

fn number(word: &[u8]) -> Result<u32, ProtocolError> {
    parse_u32(word).ok_or(ProtocolError::BadFormat)
}

/// `all`, `hash`, or numbers of classes with commas between them.
fn dump_classes(classes: &[u8]) -> Result<DumpClasses, ProtocolError> {
    if matches!(classes, b"all" | b"hash") {
        return Ok(DumpClasses::All);
    }
    let mut shown = DumpClasses::Empty;
    for class in classes.split(|byte| *byte == b',') {
        match parse_u32(class) {
            Some(1) => shown = DumpClasses::All,
            Some(2..SLAB_CLASSES) => {}
            _ => return Err(ProtocolError::CrawlerClass),
        }
    }
    Ok(shown)
}

const SLAB_CLASSES: u32 = 64;
const AUTOMOVE_LEVEL_MAX: u32 = 2;
const CRAWLER_SLEEP_US_MAX: u32 = 1_000_000;
/// The percentage that memcached's hot and warm queues may have together.
const LRU_SHARE_MAX: u32 = 80;
