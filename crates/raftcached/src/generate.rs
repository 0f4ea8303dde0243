//! `raftcached gen`: configuration for applications of this cluster. The documentation has the same
//! text, and tests run it.

use std::io::Write as _;

use anyhow::Context as _;
use clap::CommandFactory as _;
use clap_complete::Shell;
use clap_mangen::Man;
use replication::status::ClusterStatus;

use crate::cli::{Cli, GenerateOptions, Generated};
use crate::values::HostPort;
use crate::{print_line, status};

/// Prints the requested configuration, manual page or completions.
///
/// # Errors
///
/// If the addresses of the nodes are needed, and no node responds.
pub(crate) fn run(options: &GenerateOptions) -> anyhow::Result<u8> {
    let text = match options.what {
        Generated::Haproxy => haproxy(&ask(options)?)?,
        Generated::Systemd => systemd(&ask(options)?),
        Generated::Compose => include_str!("../../../docker-compose.yml").to_owned(),
        Generated::Man => manual()?,
        Generated::Bash => completions(Shell::Bash),
        Generated::Zsh => completions(Shell::Zsh),
        Generated::Fish => completions(Shell::Fish),
        Generated::Tomcat => store(TOMCAT, 0..1, &options.address),
        Generated::Tomcat7 => store(TOMCAT, 1..2, &options.address),
        Generated::Php => {
            store(include_str!("../../../docs/sessions/php.md"), 0..1, &options.address)
        }
        Generated::Symfony => {
            store(include_str!("../../../docs/sessions/symfony.md"), 0..2, &options.address)
        }
        Generated::Laravel => {
            store(include_str!("../../../docs/sessions/laravel.md"), 0..3, &options.address)
        }
        Generated::Mediawiki => {
            store(include_str!("../../../docs/sessions/mediawiki.md"), 0..1, &options.address)
        }
        Generated::Simplesamlphp => {
            store(include_str!("../../../docs/sessions/simplesamlphp.md"), 0..2, &options.address)
        }
        Generated::Django => {
            store(include_str!("../../../docs/sessions/django.md"), 0..2, &options.address)
        }
        Generated::Flask => {
            store(include_str!("../../../docs/sessions/flask.md"), 0..1, &options.address)
        }
        Generated::Rails => store(RAILS, 0..1, &options.address),
        Generated::Rack => store(RAILS, 1..2, &options.address),
        Generated::Express => {
            store(include_str!("../../../docs/sessions/express.md"), 0..2, &options.address)
        }
        Generated::Spring => {
            store(include_str!("../../../docs/sessions/spring.md"), 0..1, &options.address)
        }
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
    for command in cli.get_subcommands().filter(|command| command.get_name() != "help") {
        // Each command is a section of this page.
        writeln!(page, ".SH \"RAFTCACHED {}\"", command.get_name().to_uppercase())?;
        let man = Man::new(command.clone());
        man.render_description_section(&mut page)?;
        man.render_options_section(&mut page)?;
    }
    Ok(String::from_utf8(page)?)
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

/// Extracts the code blocks `parts` from the documentation page of a session store, and fills in
/// `address`. The sentence before each block becomes a comment.
fn store(page: &str, parts: std::ops::Range<usize>, address: &HostPort) -> String {
    let HostPort { host, port } = address;
    let blocks = blocks(page).into_iter().skip(parts.start).take(parts.len());
    let parts = blocks.map(|Block { language, sentence, code }| {
        let (begin, end) = match language {
            "xml" => ("<!-- ", " -->"),
            "js" | "java" => ("// ", ""),
            "ini" => ("; ", ""),
            _ => ("# ", ""),
        };
        let code = code
            .replace("127.0.0.1:11211", &address.to_string())
            .replace("'127.0.0.1', 11211", &format!("'{host}', {port}"))
            .replace("\"127.0.0.1\", 11211", &format!("\"{host}\", {port}"));
        format!("{begin}{sentence}{end}\n{code}")
    });
    parts.collect::<Vec<_>>().join("\n")
}

/// HAProxy's configuration for the nodes of `cluster`.
fn haproxy(cluster: &ClusterStatus) -> anyhow::Result<String> {
    let page = include_str!("../../../docs/sessions.md");
    let settings = blocks(page).into_iter().find(|block| block.language == "haproxy");
    let settings = settings.context("the documentation has no settings")?.code;
    let general = settings.lines().filter(|line| !line.trim_start().starts_with("server "));
    let servers =
        cluster.nodes.iter().map(|node| format!("    server {} {}", node.name, node.client));
    let lines: Vec<_> = general.map(str::to_owned).chain(servers).collect();
    Ok(lines.join("\n"))
}

/// The unit of an agent of `cluster`.
fn systemd(cluster: &ClusterStatus) -> String {
    let peers: Vec<_> = cluster.nodes.iter().map(|node| node.peer.as_str()).collect();
    include_str!("../../../docs/examples/raftcached-agent.service")
        .replace("n1.example:21211,n2.example:21211,n3.example:21211", &peers.join(","))
}

/// A block of code on a page of the documentation.
struct Block<'a> {
    language: &'a str,
    /// The last line of text before the block.
    sentence: &'a str,
    /// The lines of the block, each with its newline.
    code: String,
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let (mut blocks, mut sentence) = (Vec::new(), "");
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if let Some(language) = line.strip_prefix("```") {
            let code = lines.by_ref().take_while(|line| *line != "```");
            let code = code.map(|line| format!("{line}\n")).collect();
            blocks.push(Block { language, sentence, code });
        } else if !line.is_empty() {
            sentence = line;
        }
    }
    blocks
}

const TOMCAT: &str = include_str!("../../../docs/sessions/tomcat.md");
const RAILS: &str = include_str!("../../../docs/sessions/rails.md");

#[cfg(test)]
mod tests {
    use replication::status::NodeStatus;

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
    fn the_application_gets_its_own_address() {
        let address = HostPort::new("10.0.0.7", 11300);
        for (page, parts, want) in [
            (TOMCAT, 0..1, "memcachedNodes=\"10.0.0.7:11300\""),
            (TOMCAT, 1..2, "memcachedNodes=\"n1:10.0.0.7:11300\""),
            (include_str!("../../../docs/sessions/symfony.md"), 0..1, "('10.0.0.7', 11300)"),
            (include_str!("../../../docs/sessions/laravel.md"), 0..3, "('10.0.0.7', 11300)"),
            (include_str!("../../../docs/sessions/simplesamlphp.md"), 0..2, "('10.0.0.7', 11300)"),
            (RAILS, 1..2, "use Rack::Session::Dalli, memcache_server: \"10.0.0.7:11300\""),
            (include_str!("../../../docs/sessions/spring.md"), 0..1, "(\"10.0.0.7\", 11300)"),
        ] {
            let text = store(page, parts, &address);
            assert!(text.contains(want) && !text.contains("11211"), "{want}: {text}");
            // A Markdown link would be noise in a configuration file.
            let comment = text.lines().next().unwrap_or_default();
            assert!(comment.len() < 100 && !comment.contains("]("), "{comment}");
        }
    }

    #[test]
    fn proxies_and_agents_get_the_nodes() {
        let haproxy = haproxy(&cluster()).unwrap();
        let servers: Vec<_> = haproxy.lines().filter(|line| line.contains("  server ")).collect();
        assert_eq!(servers, ["    server a a.shop:11211", "    server b b.shop:11211"]);
        let unit = systemd(&cluster());
        assert!(unit.contains("RAFTCACHED_AGENT_CLUSTER=a.shop:21211,b.shop:21211\n"), "{unit}");
    }
}
