//! The options that are meant for nodes only.

use clap::Arg;

use crate::config::options::Options;

/// The options that are meant for nodes only, by their long names. The help of `agent` omits them.
///
/// Their values stay in [`Options`]. A flattened struct would reorder the help, and serde could no
/// longer refuse unknown keys.
#[derive(Debug)]
pub(crate) struct NodeOptions {
    /// An agent refuses these, so that no user relies on them. Each comes with whether it is set.
    refused: Vec<(&'static str, bool)>,
    /// An agent accepts these: `-M` is memcached's own, `--heartbeat` must be below the election
    /// timeout, `--isolation-close` acts on an agent too, and `--insecure-peers` is often shared.
    accepted: &'static [&'static str],
}

impl NodeOptions {
    pub(crate) fn of(options: &Options) -> Self {
        Self {
            refused: vec![
                ("join", options.join.is_some()),
                ("bootstrap-expect", options.bootstrap_expect.is_some()),
                ("wait-for-map", options.wait_for_map.is_some()),
                ("data-dir", options.data_dir.is_some()),
                ("peer-listen", options.peer_listen.is_some()),
                ("reserve", options.reserve.is_some()),
                ("session-reserve", options.session_reserve.is_some()),
                ("allow-flush", options.allow_flush.is_some()),
                ("quorum-reads", options.quorum_reads.is_some()),
                ("detect-slow-nodes", options.detect_slow_nodes.is_some()),
                ("leader-priority", options.leader_priority.is_some()),
                ("advertise-admin", options.advertise_admin.is_some()),
                ("advertise-client", options.advertise_client.is_some()),
                ("advertise-peer", options.advertise_peer.is_some()),
                ("durability", options.durability.is_some()),
                ("voters", options.voters.is_some()),
            ],
            accepted: &[
                "disable-evictions",
                "election-timeout",
                "insecure-peers",
                "isolation-close",
            ],
        }
    }

    /// Whether `option` is meant for nodes only.
    pub(crate) fn includes(option: &Arg) -> bool {
        Self::of(&Options::default()).names().any(|name| option.get_long() == Some(name))
    }

    /// The long name of the first option that is set, and that an agent refuses.
    pub(crate) fn first_refused(&self) -> Option<&'static str> {
        self.refused.iter().find(|(_, is_set)| *is_set).map(|(name, _)| *name)
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        self.refused.iter().map(|(name, _)| *name).chain(self.accepted.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command};

    use super::*;

    #[test]
    fn every_name_is_that_of_an_option() {
        let server = Options::augment_args(Command::new("server"));
        for name in NodeOptions::of(&Options::default()).names() {
            assert!(server.get_arguments().any(|arg| arg.get_long() == Some(name)), "{name}");
        }
    }

    /// A new option under these headings fails this test until it is listed here or above.
    #[test]
    fn agents_share_few_options_of_the_cluster_and_none_of_storage() {
        let server = Options::augment_args(Command::new("server"));
        let shared: Vec<_> = server
            .get_arguments()
            .filter(|arg| matches!(arg.get_help_heading(), Some("Cluster" | "Storage")))
            .filter(|arg| !NodeOptions::includes(arg))
            .filter_map(Arg::get_long)
            .collect();
        assert_eq!(shared, ["name", "admin-listen", "admin-allowed-hosts", "metrics-listen"]);
    }
}
