//! `INFO`: the figures of `stats`, under the names that Redis gives them.

use std::fmt::Display;

use engine::{Backend, EngineStats};
use protocol::{Arguments, RespReply};

use crate::session::{Halt, Session};
use crate::state::Figures;

impl<B: Backend> Session<B> {
    pub(super) fn info(&mut self, names: Arguments<'_>, reply: RespReply) -> Result<(), Halt> {
        self.in_order()?;
        let is_named = |name: &str| { names }.any(|it| it.eq_ignore_ascii_case(name.as_bytes()));
        let wants_all =
            names.len() == 0 || ["all", "default", "everything"].into_iter().any(is_named);
        let sections = SECTIONS.into_iter().filter(|section| wants_all || is_named(section));
        // Clients send `INFO` when they connect, and an outage must not delay that.
        if sections.clone().any(|it| OF_CLUSTER.contains(&it)) && self.backend.outage().is_none() {
            self.with_fresh_stats()?;
        }
        let (figures, stats) = (self.context.shared.figures(), self.backend.engine_stats());
        let texts = sections.map(|it| format!("# {it}\r\n{}", fields(it, &figures, &stats)));
        reply.text(&texts.collect::<Vec<_>>().join("\r\n"), self.output.bytes());
        Ok(())
    }
}

fn fields(section: &str, figures: &Figures, stats: &EngineStats) -> String {
    let Figures { totals, admissions, .. } = figures;
    let mut text = String::new();
    let mut add = |name: &str, value: &dyn Display| text += &format!("{name}:{value}\r\n");
    match section {
        "Server" => {
            add("redis_version", &RespReply::REDIS_VERSION);
            add("server_name", &"raftcached");
            add("redis_mode", &"standalone");
            add("process_id", &std::process::id());
            add("uptime_in_seconds", &figures.uptime_s);
        }
        "Clients" => {
            add("connected_clients", &figures.connections_open);
            add("maxclients", &figures.connections_max);
        }
        "Memory" => {
            add("used_memory", &stats.bytes);
            add("maxmemory", &stats.memory_limit);
        }
        "Persistence" => add("loading", &0),
        "Stats" => {
            let deletes = totals.delete_hits + totals.delete_misses;
            let commands = totals.cmd_get + totals.cmd_set + totals.cmd_touch + deletes;
            add("total_connections_received", &admissions.accepted);
            add("rejected_connections", &admissions.rejected);
            add("total_commands_processed", &commands);
            add("total_net_input_bytes", &totals.bytes_read);
            add("total_net_output_bytes", &totals.bytes_written);
            add("keyspace_hits", &totals.get_hits);
            add("keyspace_misses", &totals.get_misses);
            add("expired_keys", &stats.reclaimed);
            add("evicted_keys", &stats.evictions);
        }
        "Replication" => add("role", &"master"),
        // The engine counts neither by database nor by TTL, but parsers need all three fields.
        _ if stats.items != 0 => add("db0", &format!("keys={},expires=0,avg_ttl=0", stats.items)),
        _ => {}
    }
    text
}

const SECTIONS: [&str; 7] =
    ["Server", "Clients", "Memory", "Persistence", "Stats", "Replication", "Keyspace"];
/// The sections for which an agent asks the nodes.
const OF_CLUSTER: [&str; 3] = ["Memory", "Stats", "Keyspace"];
