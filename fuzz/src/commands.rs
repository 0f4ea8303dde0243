//! Commands and expiries out of an input.

use engine::{
    Arithmetic, CasUnique, Command, Delete, Direction, Expiry, Initial, LogIndex, LogPosition,
    MetaGet, Part, Settings, Store, StoreMode, UnixMillis,
};

use crate::input::Input;

/// The keys are few, so that commands often hit the same item.
pub const KEYS: [&[u8]; 7] = [b"a", b"b", b"c", b"d", b"e", b"sess:f", &[b'k'; 250]];

/// Draws a command for the entry at `index`.
pub fn command<'a>(input: &mut Input<'a>, index: u64) -> Command<'a> {
    let key = input.pick(&KEYS);
    match input.below(26) {
        0..=7 => Command::Store(store(input, key, index)),
        8 | 9 => Command::Delete(Delete { key, cas: cas(input, index), ..Delete::default() }),
        10..=12 => Command::Arithmetic(arithmetic(input, key, index)),
        13 | 14 => Command::Touch { key, expiry: expiry(input) },
        15 | 16 => Command::GetAndTouch { key, expiry: expiry(input) },
        17 => Command::FlushAll { after_ms: u64::from(input.byte() % 4) * 70 },
        18 if input.flag() => Command::LimitMemory { memory_limit: u64::from(input.u16() % 4096) },
        18 => Command::Configure(Settings {
            memory_limit: u64::from(input.u16() % 4096),
            evict: input.flag(),
            item_len_max: input.pick(&[100, 370, 1 << 20]),
        }),
        19 | 20 => Command::Store(Store {
            meta: true,
            base64: input.flag(),
            new_cas: cas(input, index),
            invalidate: input.flag(),
            vivify: maybe_expiry(input),
            ..store(input, key, index)
        }),
        21 | 22 => Command::MetaGet(MetaGet {
            key,
            base64: input.flag(),
            touch: maybe_expiry(input),
            vivify: maybe_expiry(input),
            recache: maybe_expiry(input),
            new_cas: cas(input, index),
        }),
        23 => Command::Delete(Delete {
            meta: true,
            key,
            base64: false,
            cas: cas(input, index),
            new_cas: cas(input, index),
            mark_stale: input.flag(),
            touch: maybe_expiry(input),
            drop_value: input.flag(),
        }),
        24 => Command::Arithmetic(Arithmetic {
            meta: true,
            base64: input.flag(),
            touch: maybe_expiry(input),
            new_cas: cas(input, index),
            ..arithmetic(input, key, index)
        }),
        _ if input.byte() == 7 => {
            let number = u16::from(input.flag());
            Command::AssignKeys(Part { whole: 7, number, count: 2 })
        }
        _ if input.byte() < 64 => Command::Chain(engine::ChainId::new(u64::from(input.byte() % 8))),
        _ if input.byte() < 64 => {
            Command::Read { key, len_max: input.byte().into(), is_use: input.flag() }
        }
        _ if input.byte() < 32 => Command::Reserve { reserves: input.pick(&RESERVES) },
        _ if input.flag() => {
            // A position in one of the last entries is the most likely to match the item's.
            let index = index.saturating_sub(u64::from(input.byte() % 4));
            let placed_at = LogPosition::new(LogIndex(index), 0);
            Command::Protect { key, placed_at }
        }
        _ => Command::Tick,
    }
}

/// No reserve, 300 bytes for the key `a`, all memory for the key `b`, half of it for sessions, and
/// a corrupt list.
const RESERVES: [&[u8]; 5] = [
    b"\0\0\0\0",
    b"\x01\0\0\0\x2c\x01\0\0\0\0\0\0\x01\0\0\0a",
    b"\x01\0\0\0\0\0\0\0\0\0\0\xff\x01\0\0\0b",
    b"\0\0\0\0\x32",
    b"\x01",
];

fn store<'a>(input: &mut Input<'a>, key: &'a [u8], index: u64) -> Store<'a> {
    Store {
        mode: input.pick(&MODES),
        key,
        flags: input.pick(&[0, 7, u32::MAX]),
        expiry: expiry(input),
        value: value(input),
        cas: cas(input, index),
        ..Store::default()
    }
}

fn arithmetic<'a>(input: &mut Input<'a>, key: &'a [u8], index: u64) -> Arithmetic<'a> {
    Arithmetic {
        direction: input.pick(&[Direction::Increment, Direction::Decrement]),
        key,
        delta: input.pick(&[0, 1, 9, 100, u64::MAX]),
        initial: initial(input),
        cas: cas(input, index),
        ..Arithmetic::default()
    }
}

fn initial(input: &mut Input<'_>) -> Option<Initial> {
    input.flag().then(|| Initial { value: input.pick(&[0, 98, u64::MAX]), expiry: expiry(input) })
}

fn maybe_expiry(input: &mut Input<'_>) -> Option<Expiry> {
    input.flag().then(|| expiry(input))
}

const MODES: [StoreMode; 5] =
    [StoreMode::Set, StoreMode::Add, StoreMode::Replace, StoreMode::Append, StoreMode::Prepend];

fn expiry(input: &mut Input<'_>) -> Expiry {
    match input.below(8) {
        0 => Expiry::Now,
        1 => Expiry::At(UnixMillis(1_000_000 + u64::from(input.u16()))),
        2..=4 => Expiry::AfterMillis(u64::from(input.byte()) * 2),
        _ => Expiry::Never,
    }
}

fn value<'a>(input: &mut Input<'a>) -> &'a [u8] {
    match input.below(8) {
        0 => b"99",
        1 => b"18446744073709551615",
        2 => b" 7 ",
        3 => &[b'w'; 300],
        len => input.bytes(len * len),
    }
}

fn cas(input: &mut Input<'_>, index: u64) -> Option<CasUnique> {
    match input.below(6) {
        0 => Some(CasUnique(index.saturating_sub(u64::from(input.byte() % 9)) << 12)),
        _ => None,
    }
}
