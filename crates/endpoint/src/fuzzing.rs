//! The entry point of the fuzz target `source_replies`.

use std::io::Cursor;

use engine::Database;
use futures_util::FutureExt as _;
use protocol::client::Dialect;

use crate::connection::Connection;
use crate::old_server::Request;
use crate::redis::Redis;

/// Reads `replies` as those of a source, until one is refused. `kind` selects the requests.
pub fn source_replies(kind: u8, replies: &[u8]) {
    const VALUE_LEN_MAX: u64 = 64;
    let stream = tokio::io::join(Cursor::new(replies.to_vec()), tokio::io::sink());
    let mut connection = Connection::over(Box::new(stream));
    let request = [Request::Get, Request::Look, Request::Delete][usize::from(kind % 3)];
    let kind = kind / 3 % 6;
    connection.dialect = if kind == 0 { Dialect::Classic } else { Dialect::Full };
    if 2 <= kind {
        connection.redis.insert(Redis::default()).database_count = 16;
    }
    let read = async {
        match kind {
            3 => drop(connection.greet_redis(None).await),
            4 => drop(connection.prove_rights().await),
            5 => while connection.redis_ask(&[(Database::FIRST, vec![b"SCAN"])]).await.is_ok() {},
            _ => {
                while let Ok(item) = connection.reply(request, b"k", VALUE_LEN_MAX).await {
                    let len = item.and_then(|item| item.value).map_or(0, |value| value.len());
                    // A hash has a header of its own.
                    assert!(len as u64 <= 2 * VALUE_LEN_MAX, "a value of {len} bytes was kept");
                }
            }
        }
    };
    assert!(read.now_or_never().is_some(), "the reader waits although the input has ended");
}
