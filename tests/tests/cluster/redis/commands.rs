//! Random Redis commands on few keys, valid ones and mistakes.

use cluster_tests::Rng;

pub(super) type Words = Vec<Vec<u8>>;

/// Draws a command. All lifetimes are multiples of [`STEP_S`], counted from `now_s` or from the
/// command, so that no item expires and no reply depends on the speed of the test.
pub(super) fn draw(rng: &mut Rng, now_s: u64) -> Words {
    let template = if rng.below(8) == 0 { rng.pick(&MISTAKES) } else { rng.pick(&VALID) };
    let template = if rng.below(500) == 0 { "FLUSHDB" } else { template };
    let mut words = Words::new();
    for word in template.split(' ') {
        let seconds = STEP_S * (1 + rng.below(50));
        let number = |number: u64| number.to_string().into_bytes();
        match word {
            "key" => words.push(key(rng)),
            "keys" => {
                let count = if rng.below(50) == 0 { 1023 } else { 1 + rng.below(5) };
                words.extend((0..count).map(|_| key(rng)));
            }
            "value" => words.push(value(rng)),
            "s" => words.push(number(seconds)),
            "ms" => words.push(number(seconds * 1000)),
            "date" => words.push(number(now_s + seconds)),
            "date_ms" => words.push(number((now_s + seconds) * 1000)),
            "past" => words.push(rng.pick(&["0", "-1", "-100000"]).into()),
            "bad" => words.push(rng.pick(&BAD_NUMBERS).into()),
            word if rng.below(4) == 0 => words.push(word.to_lowercase().into()),
            word => words.push(word.into()),
        }
    }
    words
}

fn key(rng: &mut Rng) -> Vec<u8> {
    match rng.below(12) {
        0 => b"a key\r\n\0\xff".to_vec(),
        1 => vec![b'k'; 250],
        number => format!("key{number}").into_bytes(),
    }
}

/// Most values are one of two, so that comparisons often succeed.
fn value(rng: &mut Rng) -> Vec<u8> {
    let len = match rng.below(100) {
        0 => 20_000 + rng.index(20_000),
        1..20 => rng.index(100),
        _ => return rng.pick(&["mine", "theirs"]).into(),
    };
    rng.bytes(len)
}

pub(super) const STEP_S: u64 = 100_000;
pub(super) const UNLOCK_DIGEST: &str = "b70c2384248f88e6b75b9f89241a180f856ad852";
const BAD_NUMBERS: [&str; 7] = ["", "x", "1.5", "+7", "07", "-0", "9223372036854775808"];

const VALID: [&str; 40] = [
    "GET key",
    "GET key",
    "GET key",
    "MGET keys",
    "MGET keys",
    "EXISTS keys",
    "TTL key",
    "PTTL key",
    "SET key value",
    "SET key value EX s",
    "SET key value PX ms",
    "SET key value EXAT date",
    "SET key value PXAT date_ms XX",
    "SET key value NX PX ms",
    "SET key value EX s NX NX EX s",
    "SET key value XX",
    "SET key value PXAT 1",
    "SET key value EXAT 1 NX",
    "SETEX key s value",
    "PSETEX key ms value",
    "SETNX key value",
    "GETEX key",
    "GETEX key EX s",
    "GETEX key PXAT date_ms",
    "GETEX key EXAT 1",
    "GETEX key PERSIST",
    "EXPIRE key s",
    "EXPIRE key past",
    "PEXPIRE key ms",
    "EXPIREAT key date",
    "PEXPIREAT key date_ms",
    "PERSIST key",
    "DEL key",
    "UNLINK keys",
    "DELIFEQ key value",
    "DELEX key IFEQ value",
    "EVALSHA b70c2384248f88e6b75b9f89241a180f856ad852 1 key value",
    "ECHO value",
    "PING",
    "SELECT 0",
];

const MISTAKES: [&str; 20] = [
    "GET",
    "GET key key",
    "MGET",
    "DEL",
    "TTL key key",
    "PERSIST",
    "SET key",
    "SET key value EX",
    "SET key value EX past",
    "SET key value PX bad",
    "SET key value NX XX",
    "SET key value EX s PX ms",
    "SET key value PERSIST",
    "SETEX key past value",
    "SETNX key",
    "GETEX key NX",
    "GETEX key EX s PERSIST",
    "EXPIRE key bad",
    "EXPIRE key 9223372036854775807",
    "FLUSHDB NOW",
];
