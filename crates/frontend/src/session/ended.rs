//! `ended KEY...`, by which `raftcached restore` asks which items applications have ended on
//! purpose.
//!
//! The keys are in base64. The reply has a line `ENDED PLACE TIME` for each such key, whose places
//! count from 0. For `raftcached delete`, it also has `RETURNED PLACE` for each item that is
//! protected as a session whose user has come back. Its last line is `END TIME`, with the time
//! since which the history of all other keys is complete, or `END` if one has no history. Times are
//! milliseconds since 1970.

use engine::{Backend, Ending, KEY_LEN_MAX};
use protocol::{Keys, ReplyTo, decode_key};

use super::{Need, Session, WaitResult};

impl<B: Backend> Session<B> {
    pub(super) fn ended(&mut self, keys: Keys<'_>, reply_to: ReplyTo) -> Result<(), Need> {
        self.in_order()?;
        match self.passed.take() {
            Some(WaitResult::Endings(Ok(endings))) => {
                self.output.bytes().extend_from_slice(reply(&endings).as_bytes());
                Ok(())
            }
            Some(WaitResult::Endings(Err(error))) => self.unavailable(error, reply_to),
            _ => {
                let decode = |key| decode_key(key, true, &mut [0; KEY_LEN_MAX]).to_vec();
                self.asked_keys = keys.map(decode).collect();
                Err(Need::Endings)
            }
        }
    }
}

fn reply(endings: &[Ending]) -> String {
    let ended = endings
        .iter()
        .enumerate()
        .filter_map(|(place, ending)| Some(format!("ENDED {place} {}\r\n", ending.at?.0)));
    let returned = endings.iter().enumerate().filter(|(_, ending)| ending.is_returned);
    let returned = returned.map(|(place, _)| format!("RETURNED {place}\r\n"));
    let mut others = endings.iter().filter(|ending| ending.at.is_none());
    let since = others.try_fold(0, |since, ending| Some(ending.known_since?.0.max(since)));
    let end = since.map_or("END\r\n".to_owned(), |since| format!("END {since}\r\n"));
    ended.chain(returned).chain([end]).collect()
}

#[cfg(test)]
mod tests {
    use engine::UnixMillis;

    use super::*;

    #[test]
    fn the_shortest_history_of_the_other_keys_counts() {
        let ending = |at: Option<u64>, since: Option<u64>| Ending {
            at: at.map(UnixMillis),
            known_since: since.map(UnixMillis),
            is_returned: since == Some(5),
        };
        let known = [ending(None, Some(3)), ending(Some(9), Some(8)), ending(None, Some(5))];
        assert_eq!(reply(&known), "ENDED 1 9\r\nRETURNED 2\r\nEND 5\r\n");
        assert_eq!(reply(&[ending(None, Some(3)), ending(None, None)]), "END\r\n");
        assert_eq!(reply(&[]), "END 0\r\n");
    }
}
