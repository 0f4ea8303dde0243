//! Counts and logs the Redis commands that were refused, at a rate that no client can raise.

use std::collections::BTreeMap;
use std::fmt::Display;

use parking_lot::Mutex;
use protocol::RespName;

use crate::audit::LogRate;
use crate::clock::coarse_ms;

/// The Redis commands that were refused, by name.
#[derive(Debug, Default)]
pub(crate) struct RefusedCommands(Mutex<BTreeMap<RespName, Tally>>);

#[derive(Debug, Default)]
struct Tally {
    count: u64,
    rate: LogRate,
}

impl RefusedCommands {
    pub(crate) fn note(&self, name: RespName, client: &dyn Display, why: impl FnOnce() -> String) {
        if let Some(count) = self.count(name, coarse_ms()) {
            let (command, why) = (name.as_str(), why());
            if is_probe(name) {
                let advice = "many clients only try it, so ignore this if the application works";
                tracing::info!(%client, command, count, reply = why, "Redis command refused: {advice}");
            } else {
                tracing::warn!(%client, command, count, "Redis command refused: {why}");
            }
        }
    }

    /// The refusals of each name since the start.
    pub(crate) fn counts(&self) -> BTreeMap<String, u64> {
        self.0.lock().iter().map(|(name, tally)| (name.as_str().to_owned(), tally.count)).collect()
    }

    /// The count of `name`, if a line is due.
    fn count(&self, name: RespName, now_ms: u64) -> Option<u64> {
        let mut tallies = self.0.lock();
        let has_room = tallies.len() < NAMES_MAX || tallies.contains_key(&name);
        let tally =
            tallies.entry(if has_room { name } else { RespName::of(b"other") }).or_default();
        tally.count += 1;
        tally.rate.admit(1, LOG_NAME_EVERY_MS, now_ms).map(|_| tally.count)
    }
}

/// Whether healthy clients send this command when they connect, or monitoring tools poll it. They
/// carry on after a refusal. Any other refusal fails an application, which may hide that.
pub(crate) fn is_probe(name: RespName) -> bool {
    let command = name.as_str().split('|').next();
    PROBES.split(' ').any(|probe| Some(probe) == command)
}

/// Whether current clients ask for this feature at each connect, and need nothing in its place.
pub(crate) fn is_greeting(name: RespName) -> bool {
    name == RespName::of(b"client|maint_notifications")
}

const PROBES: &str = "acl client cluster command config dbsize echo hello info latency memory \
                      module ping quit readonly role sentinel slowlog subscribe time unsubscribe";
/// Some clients probe for a missing command at each connect.
const LOG_NAME_EVERY_MS: u64 = 60_000;
/// Further names count as `other`.
const NAMES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_counted_under_a_bounded_number_of_names() {
        let (refused, name) = (RefusedCommands::default(), RespName::of(b"SADD"));
        let due = [0, 1, LOG_NAME_EVERY_MS].map(|now_ms| refused.count(name, now_ms));
        assert_eq!(due, [Some(1), None, Some(3)]);
        let flood =
            (0..1000).filter_map(|it| refused.count(RespName::of(it.to_string().as_bytes()), 0));
        assert_eq!(flood.count(), NAMES_MAX);
        let counts = refused.counts();
        assert_eq!((counts["sadd"], counts["other"], counts.len()), (3, 937, NAMES_MAX + 1));
    }

    #[test]
    fn handshakes_are_told_from_requests() {
        let names = ["config|get", "sentinel", "subscribe", "evalsha", "script|load", "sadd"];
        let probes = names.map(|name| is_probe(RespName::of(name.as_bytes())));
        assert_eq!(probes, [true, true, true, false, false, false]);
    }
}
