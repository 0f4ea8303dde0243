//! `raftcached gen`: configuration for applications of this cluster. The documentation has the same
//! text, and tests run it.

mod blocks;
mod stores;

use std::io::{self, Write as _};

use anyhow::Context as _;
use clap::{Command, CommandFactory as _};
use clap_complete::Shell;
use clap_mangen::Man;
use replication::status::{ClusterStatus, NodeStatus};

use self::stores::store;
use crate::commands::cli::{Cli, GenerateOptions, Generated, subcommands};
use crate::commands::status;
use crate::config::values::HostPort;
use crate::streams::{print_error, print_line};

/// Prints the requested configuration, manual page or completions.
///
/// # Errors
///
/// If the addresses of the nodes are needed and no node responds, or if `--redis` does not apply.
pub(crate) fn run(options: &GenerateOptions) -> anyhow::Result<u8> {
    let text = match (options.what, options.redis) {
        (Generated::Haproxy, false) => haproxy(&ask(options)?)?,
        (Generated::Systemd, false) => systemd(&ask(options)?),
        (Generated::Compose, false) => include_str!("../../../../docker-compose.yml").to_owned(),
        (Generated::Compose, true) => {
            include_str!("../../../../docker-compose.redis.yml").to_owned()
        }
        (Generated::Man, false) => manual()?,
        (Generated::Bash, false) => completions(Shell::Bash),
        (Generated::Zsh, false) => completions(Shell::Zsh),
        (Generated::Fish, false) => completions(Shell::Fish),
        (what, is_redis) => store(what, is_redis, options.address.as_ref())?,
    };
    print_line(format_args!("{}", text.trim_end()));
    Ok(0)
}

/// Renders one manual page for all commands.
fn manual() -> anyhow::Result<String> {
    let mut cli = Cli::command();
    cli.build();
    let mut page = Vec::new();
    let man = Man::new(cli.clone());
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    render_subcommands(&cli, "RAFTCACHED", &mut page)?;
    Ok(String::from_utf8(page)?)
}

/// Appends a section for each command below `parent`, whose own section is called `heading`.
fn render_subcommands(parent: &Command, heading: &str, page: &mut Vec<u8>) -> io::Result<()> {
    for command in subcommands(parent) {
        let heading = format!("{heading} {}", command.get_name().to_uppercase());
        writeln!(page, ".SH \"{heading}\"")?;
        let man = Man::new(command.clone());
        man.render_description_section(page)?;
        man.render_options_section(page)?;
        render_subcommands(command, &heading, page)?;
    }
    Ok(())
}

fn completions(shell: Shell) -> String {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "raftcached", &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

fn ask(options: &GenerateOptions) -> anyhow::Result<ClusterStatus> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(status::ask(&options.cluster)).context("the nodes' addresses are needed")
}

/// HAProxy's configuration for the nodes of `cluster`.
fn haproxy(cluster: &ClusterStatus) -> anyhow::Result<String> {
    let page = include_str!("../../../../docs/sessions.md");
    let settings = blocks::code(page, "haproxy")?.code;
    let general = settings.lines().filter(|line| !line.trim_start().starts_with("server "));
    let servers = cluster.nodes.iter().filter_map(|node| {
        let (address, warning) = backend(node, &cluster.nodes);
        if let Some(why) = warning {
            print_error(format_args!("warning: {} {why}", node.name));
        }
        Some(format!("    server {} {}", node.name, address?))
    });
    let lines: Vec<_> = general.map(str::to_owned).chain(servers).collect();
    Ok(lines.join("\n"))
}

/// The address of `node` for a proxy, and a warning if the proxy may be unable to connect to it.
fn backend(node: &NodeStatus, all: &[NodeStatus]) -> (Option<String>, Option<String>) {
    let Ok(client) = node.client.parse::<HostPort>() else {
        let socket = node.client.strip_prefix("unix:").map(|path| format!("unix@{path}"));
        return (socket, Some("has no TCP port for clients: start it with -p and -l".to_owned()));
    };
    let host =
        |node: &NodeStatus| node.peer.parse().ok().filter(|peer: &HostPort| !peer.is_loopback());
    let Some(peer) = host(node).filter(|_| client.is_loopback()) else {
        return (Some(node.client.clone()), None);
    };
    // A loopback address of one node alone may be right, as for a port that a container publishes.
    let is_shared = all.iter().any(|other| other.name != node.name && other.client == node.client);
    let address = if is_shared { HostPort::new(&peer.host, client.port) } else { client };
    let why = format!(
        "serves clients only on its own machine, at {}: for a proxy on another machine, start it \
         with -l 0.0.0.0",
        node.client
    );
    (Some(address.to_string()), Some(why))
}

/// The unit of an agent of `cluster`.
fn systemd(cluster: &ClusterStatus) -> String {
    let peers: Vec<_> = cluster.nodes.iter().map(|node| node.peer.as_str()).collect();
    let variables = format!(
        "Environment=RAFTCACHED_AGENT_CLUSTER={}\n\
         Environment=RAFTCACHED_SECRET_FILE=/etc/raftcached/agent.secret",
        peers.join(",")
    );
    include_str!("../../../../dist/debian/raftcached-agent.service")
        .replace("/usr/bin/raftcached", "/usr/local/bin/raftcached")
        .replace("EnvironmentFile=/etc/raftcached/agent.env", &variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> ClusterStatus {
        let node = |name: &str| {
            let address = |port| format!("{name}.shop:{port}");
            let (client, peer) = (address(11211), address(21211));
            NodeStatus { name: name.to_owned(), client, peer, ..NodeStatus::default() }
        };
        let nodes = ["a", "b"].map(node).to_vec();
        ClusterStatus { quorum: true, nodes, ..ClusterStatus::default() }
    }

    #[test]
    fn the_man_page_has_nested_commands_with_their_options() {
        let page = manual().unwrap();
        let section = |name: &str| {
            let mut sections = page.split(".SH \"RAFTCACHED ");
            sections.find_map(|section| section.strip_prefix(name)?.strip_prefix('"'))
        };
        assert!(section("SERVER").unwrap().contains("bootstrap"));
        assert!(section("MEMBER RECOVER").unwrap().contains(r"\-\-yes\-some\-writes"));
        assert!(section("CERT ISSUE").unwrap().contains(r"\-\-days"));
        assert_eq!((section("HELP"), section("MEMBER HELP")), (None, None));
    }

    #[test]
    fn proxies_and_agents_get_the_nodes() {
        let haproxy = haproxy(&cluster()).unwrap();
        let servers: Vec<_> = haproxy.lines().filter(|line| line.contains("  server ")).collect();
        assert_eq!(servers, ["    server a a.shop:11211", "    server b b.shop:11211"]);
        let unit = systemd(&cluster());
        assert!(unit.contains("RAFTCACHED_AGENT_CLUSTER=a.shop:21211,b.shop:21211\n"), "{unit}");
        assert!(unit.contains("ExecStart=/usr/local/bin/raftcached agent"), "{unit}");
    }

    #[test]
    fn a_proxy_gets_the_hosts_of_nodes_that_listen_on_loopback() {
        let backends = |clients: [&str; 2]| {
            let mut nodes = cluster().nodes;
            nodes
                .iter_mut()
                .zip(clients)
                .for_each(|(node, client)| node.client = client.to_owned());
            let backends = nodes.iter().map(|node| backend(node, &nodes));
            let shown =
                backends.map(|(at, why)| format!("{} {}", at.unwrap_or_default(), why.is_some()));
            shown.collect::<Vec<_>>()
        };
        assert_eq!(backends(["127.0.0.1:1"; 2]), ["a.shop:1 true", "b.shop:1 true"]);
        assert_eq!(backends(["127.0.0.1:1", "b:1"]), ["127.0.0.1:1 true", "b:1 false"]);
        assert_eq!(backends(["none", "unix:/s"]), [" true", "unix@/s true"]);
    }
}
