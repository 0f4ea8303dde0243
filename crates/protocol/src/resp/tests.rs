use operation::{Delete, Expiry, StoreMode, UnixMillis};

use super::*;
use crate::{Admin, Parser, RESP_ARGUMENTS_MAX};

fn encode(line: &str) -> String {
    let words: Vec<_> = line.split(' ').collect();
    let bulks: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{bulks}", words.len())
}

/// The requests and the error replies of a stream that arrives in pieces of `piece_len` bytes.
fn events(mut parser: Parser, stream: &str, piece_len: usize) -> Vec<String> {
    let limits = Limits { item_len_max: 1024, ..Limits::default() };
    let (stream, mut events, mut front) = (stream.as_bytes(), Vec::new(), 0);
    for arrived in (0..stream.len()).step_by(piece_len).skip(1).chain([stream.len()]) {
        while let Some(input) = stream.get(front..arrived) {
            match parser.parse(input, &limits) {
                Ok(None) => break,
                Ok(Some(parsed)) => {
                    events.push(format!("{:?}", parsed.request));
                    front += parsed.consumed;
                }
                Err(refusal) => {
                    assert_eq!(parser.parse(input, &limits), Err(refusal), "before it is passed");
                    let mut reply = Vec::new();
                    refusal.reply_to.error(refusal.error, &mut reply);
                    events.extend(str::from_utf8(&reply).unwrap().lines().map(str::to_owned));
                    if refusal.close {
                        events.push("closed".to_owned());
                        return events;
                    }
                    parser.pass_refusal();
                    front += refusal.consumed;
                }
            }
        }
    }
    assert_eq!(front, stream.len(), "all input is consumed");
    events
}

/// Checks that each event begins as in `want`, however the stream is cut.
#[track_caller]
fn check_with(parser: &Parser, stream: &str, want: &[&str]) {
    for piece_len in [1, 2, 7, stream.len()] {
        let have = events(parser.clone(), stream, piece_len);
        let fits = have.iter().zip(want).all(|(have, want)| have.starts_with(want));
        assert!(fits && have.len() == want.len(), "pieces of {piece_len}: {have:?}, not {want:?}");
    }
}

#[track_caller]
fn check(stream: &str, want: &[&str]) {
    check_with(&Parser::with_resp(RespVersion::Two, false), stream, want);
}

const PING: &str = "Resp(Ping)";

#[test]
fn commands_become_requests() {
    let (key, value) = (b"k".as_slice(), b"v".as_slice());
    let store =
        |mode, expiry| Request::Store(Store { mode, key, value, expiry, ..Store::default() });
    let set = |expiry| store(StoreMode::Set, expiry);
    let unlock = Request::Resp(RespRequest::DeleteIfEqual { key, value });
    let cases = [
        ("set k v", set(Expiry::Never)),
        ("SET k v EX 2678400", set(Expiry::AfterMillis(2_678_400_000))),
        ("SET k v EX x EX 2", set(Expiry::AfterMillis(2000))),
        ("SET k v EXAT 5", set(Expiry::At(UnixMillis(5000)))),
        ("SET k v nx px 30", store(StoreMode::Add, Expiry::AfterMillis(30))),
        ("SET k v XX", store(StoreMode::Replace, Expiry::Never)),
        ("PSETEX k 7 v", set(Expiry::AfterMillis(7))),
        ("EXPIRE k 0", Request::Touch { key, expiry: Expiry::Now }),
        ("EXPIREAT k -1", Request::Touch { key, expiry: Expiry::Now }),
        ("PEXPIREAT k 9", Request::Touch { key, expiry: Expiry::At(UnixMillis(9)) }),
        ("UNLINK k", Request::Delete(Delete { key, ..Delete::default() })),
        ("DELEX k", Request::Delete(Delete { key, ..Delete::default() })),
        ("DELEX k ifeq v", unlock.clone()),
        ("DELIFEQ k v", unlock),
        ("AUTH v", Request::Admin(Admin::Authenticate { user: b"default", password: value })),
        ("CLIENT SETINFO LIB-NAME x", Request::Admin(Admin::NoEffect)),
    ];
    for (line, want) in cases {
        check(&encode(line), &[&format!("{want:?}")]);
    }
}

#[test]
fn a_refusal_names_its_reason_and_the_next_command_is_served() {
    let long_key = format!("SET {} v", "k".repeat(251));
    let many_keys = format!("DEL{}", " k".repeat(RESP_ARGUMENTS_MAX));
    let [large_item, large_value] =
        [1000, 5000].map(|len| format!("SET k {} EX 5", "v".repeat(len)));
    let long_pattern = format!("KEYS {}", "?".repeat(513));
    let cases = [
        ("SADD k v", "-UNSUPPORTED raftcached does not have the command 'sadd'"),
        ("A\r\n+OK", "-UNSUPPORTED raftcached does not have the command 'a??+ok'"),
        ("SET k v IFEQ w", "-UNSUPPORTED raftcached does not have the option 'ifeq'"),
        ("SET k v KEEPTTL EX 5", "-ERR syntax error"),
        ("SET k v PX 9223372036854775807", "-ERR invalid expire time in 'set' command"),
        ("EXPIRE k 9223372036854775", "-ERR invalid expire time in 'expire' command"),
        ("SCAN x", "-ERR invalid cursor"),
        ("SCAN 0 COUNT 0", "-ERR syntax error"),
        (&long_pattern, "-LIMIT a pattern"),
        ("DELEX k IFNE v", "-UNSUPPORTED raftcached does not have the option 'ifne'"),
        ("CLIENT KILL x", "-UNSUPPORTED raftcached does not have the option 'kill'"),
        (
            "EVAL return 1 k v",
            "-UNSUPPORTED raftcached does not know the script whose SHA-1 begins",
        ),
        ("EVALSHA 647c65a442733a1aa440f99908d249d13b4d6c4a 2 k v", "-UNSUPPORTED a transaction or"),
        ("GET", "-ERR wrong number of arguments for 'get' command"),
        ("SETEX k 0 v", "-ERR invalid expire time in 'setex' command"),
        ("EXPIRE k 9223372036854775807", "-ERR invalid expire time in 'expire' command"),
        ("EXPIRE k +1", "-ERR value is not an integer"),
        ("SET k v NX XX", "-ERR syntax error"),
        ("SET k v EX 1 PX 1", "-ERR syntax error"),
        ("GETEX k PERSIST EX 1", "-ERR syntax error"),
        ("HELLO 4", "-NOPROTO"),
        ("RENAME k ", "-LIMIT a key"),
        (&long_key, "-LIMIT a key"),
        (&many_keys, "-LIMIT a command must have at most 262144 arguments"),
        (&large_item, "-LIMIT the item is larger"),
        (&large_value, "-LIMIT the item is larger"),
    ];
    for (line, want) in cases {
        check(&[encode(line), encode("PING")].concat(), &[want, PING]);
    }
}

#[test]
fn a_large_value_is_refused_from_its_header() {
    let mut parser = Parser::with_resp(RespVersion::Two, false);
    let header = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9999999999\r\n";
    let refusal = parser.parse(header, &Limits::default()).unwrap_err();
    assert_eq!((refusal.consumed, refusal.delete), (header.len() + 10_000_000_001, None));
}

#[test]
fn inline_commands_are_those_of_their_words() {
    let set = |value| Request::Store(Store { key: b"k", value, ..Store::default() });
    for (line, value) in
        [("set k v\n", "v"), (" SET\tk \"a 'b\" \r\n", "a 'b"), ("set k ''\r\n", "")]
    {
        check(&format!("{line} \r\nPING\r\n"), &[&format!("{:?}", set(value.as_bytes())), PING]);
    }
    check("set k \"a\\n\"\r\nPING\r\n", &["-UNSUPPORTED an inline command", PING]);
}

#[test]
fn a_refusal_is_logged_under_a_name_and_never_with_data() {
    for (line, want) in [
        ("SADD k v", "sadd"),
        ("CLIENT KILL x", "client|kill"),
        ("CONFIG s3cret", "config"),
        ("s3cret", "other"),
    ] {
        for input in [encode(line), format!("{line}\r\nPING\r\n")] {
            assert_eq!(RespName::of_command(input.as_bytes()).as_str(), want);
        }
    }
}

#[test]
fn a_lost_frame_or_another_database_closes_the_connection() {
    for stream in [
        "POST / HTTP/1.1\r\n",
        "set k \"v\r\n",
        "$4\r\nPING\r\n",
        &"a".repeat(70_000),
        "*1\r\n*1\r\n$4\r\nPING\r\n",
        "*1\r\n$-1\r\n",
        "*1\r\n$4\r\nPINGxx",
        "*1\r\n$\r\n\r\n",
        "*1\r\n$00000000004\r\nPING\r\n",
    ] {
        check(stream, &["-ERR Protocol error", "closed"]);
    }
    let stream = ["SELECT 16", "FLUSHDB"].map(encode).concat();
    check(&stream, &["-UNSUPPORTED raftcached has only the databases", "closed"]);
}

#[test]
fn empty_requests_get_no_reply() {
    check(&format!("\r\n*0\r\n{}", encode("PING")), &[PING]);
}

#[test]
fn only_a_login_passes_before_the_login() {
    let large = format!("AUTH {}", "p".repeat(LOGIN_LEN_MAX));
    let lines = ["GET k", "PING", "MULTI", &large, "AUTH u p", "HELLO 3", "QUIT"];
    let no = "-NOAUTH";
    let want = [no, no, no, no, "Admin(Authenticate", "Resp(Hello", "Admin(Quit)"];
    check_with(&Parser::with_resp(RespVersion::Two, true), &lines.map(encode).concat(), &want);
}
