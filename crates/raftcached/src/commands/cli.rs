//! The command line.

use std::path::PathBuf;

use clap::{Arg, Parser, Subcommand, ValueEnum};

use crate::commands::bench::BenchOptions;
use crate::commands::member::resize::{ResizeOptions, ShardCommand};
use crate::commands::output::Output;
use crate::commands::status::StatusOptions;
use crate::commands::top::TopOptions;
use crate::commands::transfer::{BackupOptions, ImportOptions, RestoreOptions};
use crate::config::options::Options;
use crate::config::values::{HostPort, HostPorts, Respawn, host_name};

/// A replicated, highly available memcached, built on Raft.
#[derive(Debug, Parser)]
#[command(version, propagate_version = true, help_template = ONE_SCREEN)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: CliCommand,
}

/// The command to execute.
#[derive(Debug, Subcommand)]
pub(crate) enum CliCommand {
    /// Run three nodes on this machine, to try out and to kill
    ///
    /// Clients connect to PORT, PORT+1 and PORT+2 (nodes n1, n2 and n3). The nodes talk to each
    /// other on PORT+10000 and the next two ports, and answer health checks and `raftcached status`
    /// on PORT+20000 and the next two. Ctrl-C or SIGTERM stops all three nodes.
    Dev(DevOptions),
    /// Run one node
    ///
    /// Accepts the options of memcached, also without the word `server`. Without cluster options,
    /// the node is a cluster of its own.
    ///
    /// Every option except -v can also be set in the environment, and every option in the file of
    /// --config, under its long name. The command line takes precedence over the environment, and
    /// the environment over the file.
    #[command(args_override_self = true)]
    Server(Options),
    /// Run an endpoint for clients that holds no items
    ///
    /// For the machine of an application: clients connect to the agent, which forwards their requests to
    /// the cluster. They keep their connections whichever node dies. An agent has the options of memcached
    /// and needs no other; it may start before the cluster does.
    #[command(args_override_self = true, mut_args = hide_node_option)]
    Agent(AgentOptions),
    /// Show the status of the cluster
    ///
    /// The first line is a summary. Exit status: 0 ok, 1 unhealthy, 2 usage, 3 no quorum.
    Status(StatusOptions),
    /// Show the load of each node and agent, every second
    ///
    /// Exit status: 0 done, 1 no node responds, 2 usage.
    Top(TopOptions),
    /// Show, add, remove or replace nodes of the cluster
    ///
    /// Any node of the cluster can be asked. Exit status: 0 done, 1 not done yet or unknown, 2
    /// usage, 3 no quorum, 4 refused as unsafe, with the reason.
    Member(MemberOptions),
    /// Move a share of the keys to a new, empty cluster
    ///
    /// Clients go on meanwhile, and no item is lost. The move continues when this command or any node
    /// ends. Repeat the command to change --rate. Exit status: 0 done, 1 not done yet or unknown, 2 usage,
    /// 3 no quorum, 4 refused as unsafe, with the reason.
    Grow(ResizeOptions),
    /// Move all keys of one cluster to the other clusters
    ///
    /// The opposite of `grow`, with the same options and exit statuses.
    Shrink(ResizeOptions),
    /// Rebalance, cancel a move, or write off a lost cluster
    ///
    /// For the clusters that share the keys after `grow`. The exit statuses are those of `grow`.
    #[command(subcommand)]
    Shard(ShardCommand),
    /// Drain a node, then stop it
    ///
    /// Does the same as SIGTERM: health checks fail, leadership is transferred, requests are
    /// finished, connections are closed, and the node stops. If the cluster would lose its quorum,
    /// the command refuses; it only warns if the items are on disk. Exit status: 0 the node has
    /// stopped, 1 it has not, 2 usage, 4 refused as unsafe.
    Drain(DrainOptions),
    /// Copy the items of a running memcached to the cluster
    ///
    /// Clients may go on using the memcached. To move without losing an item, run this command with
    /// --follow, let the clients connect to the cluster, and end it with Ctrl-C. An item that clients of the
    /// cluster have stored is never overwritten. Exit status: 0 done, 1 an item was refused, or no
    /// server, 2 usage.
    Import(ImportOptions),
    /// Save all items to a file
    ///
    /// Each item is saved as it is when it is read, with its deadline. Only its owner can read
    /// it. Exit status: 0 done, 1 not done, 2 usage.
    Backup(BackupOptions),
    /// Store the items of a file in the cluster
    ///
    /// Items that the cluster has are left alone. A damaged file is refused, and nothing is stored. Exit
    /// status: 0 done, 1 an item was refused, or not done, 2 usage.
    Restore(RestoreOptions),
    /// Measure a server, and check that it loses no item
    ///
    /// Works with any server that speaks memcached's protocols. Stores items whose keys begin with
    /// `load:`, then sends requests and checks each reply. Exit status: 0 done, 1 no server or an item lost,
    /// 2 usage.
    Bench(BenchOptions),
    /// Check whether a node is ready for clients
    ///
    /// Exit status: 0 ready, 1 not ready, 2 usage.
    Health(HealthOptions),
    /// Create the secret files for mutual TLS in a cluster
    ///
    /// Nodes get node.secret and agents get agent.secret, as --secret-file. Neither file expires.
    Secret(SecretOptions),
    /// Create per-node certificates, instead of secrets
    #[command(subcommand)]
    Cert(CertCommand),
    /// Convert configuration files
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print configuration for an application
    ///
    /// The settings keep users logged in when a node dies; the documentation explains them. For haproxy
    /// and systemd, a node is asked for the addresses of the cluster. Exit status: 0 done, 1 no node
    /// responds, 2 usage.
    #[command(arg_required_else_help = true)]
    Gen(GenerateOptions),
}

/// Options of `agent`.
#[derive(Debug, clap::Args)]
pub(crate) struct AgentOptions {
    /// Peer addresses of some nodes of the cluster
    ///
    /// The agent learns the other nodes from them, and the clusters that `raftcached grow` has added.
    ///
    /// Given several times, or with `;` between the addresses of one cluster and the next, empty clusters
    /// begin to share the keys in equal parts.
    #[arg(long = "cluster", value_name = "HOST:PORT,...", value_delimiter = ';', required = true)]
    #[arg(env = "RAFTCACHED_AGENT_CLUSTER", hide_env_values = true)]
    pub(crate) clusters: Vec<HostPorts>,

    /// Replace the agent that runs at the same client address, without a failed request
    ///
    /// This agent gets the other one's listening sockets and connections once it reaches the
    /// cluster, and the other one exits. Both must run as the same user. If no agent runs there,
    /// this one starts as usual. Under systemd, `systemctl restart` does the same.
    #[arg(long)]
    pub(crate) take_over: bool,

    /// Move items out of these memcacheds when clients first use them
    ///
    /// For servers that do not list their items, so that `import` cannot copy them. An item that
    /// the cluster lacks is looked up there, stored in the cluster, and deleted there. Clients
    /// write to the cluster alone.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        env = "RAFTCACHED_AGENT_MOVE_FROM",
        hide_env_values = true
    )]
    pub(crate) move_from: Option<HostPorts>,

    /// File with the line `user:password` for the servers at --move-from
    #[arg(long, value_name = "FILE", requires = "move_from")]
    pub(crate) move_from_password: Option<PathBuf>,

    /// Use TLS with the servers at --move-from, and trust the CAs in this file
    #[arg(long, value_name = "FILE", requires = "move_from")]
    pub(crate) move_from_ca: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) options: Options,
}

/// Hides an option from the help of `agent` if the option applies only to nodes.
fn hide_node_option(option: Arg) -> Arg {
    let id = option.get_id().as_str();
    let is_of_nodes = matches!(option.get_help_heading(), Some("Cluster" | "Storage"))
        && !["admin_listen", "admin_allowed_hosts", "metrics_listen"].contains(&id)
        || [
            "disable_evictions",
            "election_timeout",
            "isolation_close",
            "quorum_reads",
            "detect_slow_nodes",
            "reserve",
            "insecure_peers",
        ]
        .contains(&id);
    let is_hidden = option.is_hide_set() || is_of_nodes;
    if id == "name" {
        let help = "Name under which the cluster lists this agent [default: the host name]";
        return option.help(help).long_help(help);
    }
    option.hide(is_hidden)
}

/// The action of `config`.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Convert memcached.conf to a raftcached configuration file
    ///
    /// Prints a file for `raftcached server --config`. Exit status: 0 done, 2 if the file has
    /// unknown options, each of which is reported with its line.
    Convert {
        /// File to convert; Debian has it at /etc/memcached.conf
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

/// The action of `cert`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create the CA of a cluster; needed once per cluster
    ///
    /// Copy DIR/ca.crt to every node, and DIR/ca.key to none. The CA is valid for ten years.
    Init(CertInitOptions),
    /// Issue a certificate for one node or agent
    ///
    /// Copy DIR/NAME.crt and DIR/NAME.key to its machine only.
    Issue(CertIssueOptions),
}

/// Options of `secret`.
#[derive(Debug, clap::Args)]
pub(crate) struct SecretOptions {
    /// Directory for node.secret and agent.secret; existing files are not overwritten
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
}

/// Options of `cert init`.
#[derive(Debug, clap::Args)]
pub(crate) struct CertInitOptions {
    /// Directory for ca.crt and ca.key; existing files are not overwritten
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,

    /// Name of the cluster, shown in the certificate
    #[arg(long, value_name = "NAME", default_value = "raftcached")]
    pub(crate) cluster: String,
}

/// Options of `cert issue`.
#[derive(Debug, clap::Args)]
pub(crate) struct CertIssueOptions {
    /// Name of the node, as given to its --name, or of the agent
    #[arg(value_name = "NAME")]
    pub(crate) name: String,

    /// For an agent: it may read and write items, and nothing else
    #[arg(long, conflicts_with = "host")]
    pub(crate) agent: bool,

    /// Directory of ca.crt and ca.key, in which NAME.crt and NAME.key are created
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,

    /// Host names and IP addresses at which other nodes reach the node
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', required_unless_present = "agent")]
    #[arg(value_parser = |text: &str| host_name(text.trim()))]
    pub(crate) host: Vec<String>,

    /// Number of days for which the certificate is valid
    #[arg(long, value_name = "DAYS", default_value_t = 365)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub(crate) days: u32,
}

/// Options of `dev`.
#[derive(Debug, clap::Args)]
pub(crate) struct DevOptions {
    /// Client port of n1; n2 and n3 use the next two ports
    #[arg(short = 'p', long, value_name = "PORT", default_value_t = 11211)]
    #[arg(allow_negative_numbers = true)]
    pub(crate) port: u16,

    /// Address of n1 for Redis session stores; n2 and n3 use the next two ports [default: none]
    #[arg(long, value_name = "HOST:PORT", env = "RAFTCACHED_REDIS_LISTEN", hide_env_values = true)]
    pub(crate) redis_listen: Option<HostPort>,

    /// Directory for logs and process ids [default: a temporary directory, removed at the end]
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,

    /// Restart a dead node after this many seconds, or never
    #[arg(long, value_name = "SECONDS|never", default_value = "5")]
    #[arg(allow_negative_numbers = true)]
    pub(crate) respawn: Respawn,

    /// Also serve a page whose session is in the cluster, on this port [default: 8080]
    #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "8080")]
    pub(crate) with_page: Option<u16>,

    #[command(flatten)]
    pub(crate) passed_on: NodeFlags,
}

/// Options of `server` that `dev` hands to all three nodes as they are.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeFlags {
    /// Memory of each node for items, in MiB, as for `server`
    #[arg(short = 'm', long, value_name = "MIB", allow_negative_numbers = true)]
    memory_limit: Option<String>,
    /// When memory is full, refuse new items instead of evicting old ones
    #[arg(short = 'M', long)]
    disable_evictions: bool,
    /// Reserve memory for keys with a prefix, as for `server`
    #[arg(long, value_name = "PREFIX=SIZE,...")]
    reserve: Vec<String>,
    /// Maximum number of client connections of each node
    #[arg(short = 'c', long, value_name = "COUNT", allow_negative_numbers = true)]
    conn_limit: Option<String>,
    /// Number of threads of each node that serve clients
    #[arg(short = 't', long, value_name = "COUNT", allow_negative_numbers = true)]
    threads: Option<String>,
    /// Maximum size of an item in bytes, as for `server`
    #[arg(short = 'I', long, value_name = "BYTES", allow_negative_numbers = true)]
    max_item_size: Option<String>,
    /// Milliseconds between two heartbeats of the leader
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    heartbeat: Option<String>,
    /// Milliseconds without a heartbeat after which a follower starts an election
    #[arg(long, value_name = "MIN..MAX")]
    election_timeout: Option<String>,
    /// Log details and warnings of libraries; -vv: all messages of libraries
    #[arg(short = 'v', long, action = clap::ArgAction::Count)]
    verbose: u8,
}

impl NodeFlags {
    /// The options as command-line arguments for `server`.
    pub(crate) fn words(&self) -> Vec<String> {
        let values = [
            ("--memory-limit", &self.memory_limit),
            ("--conn-limit", &self.conn_limit),
            ("--threads", &self.threads),
            ("--max-item-size", &self.max_item_size),
            ("--heartbeat", &self.heartbeat),
            ("--election-timeout", &self.election_timeout),
        ];
        let given = values
            .into_iter()
            .filter_map(|(option, value)| value.as_ref().map(|value| format!("{option}={value}")));
        let evictions = self.disable_evictions.then(|| "--disable-evictions".to_owned());
        let verbose = std::iter::repeat_n("-v".to_owned(), usize::from(self.verbose));
        let reserves = self.reserve.iter().map(|reserve| format!("--reserve={reserve}"));
        given.chain(reserves).chain(evictions).chain(verbose).collect()
    }
}

/// Options of `gen`.
#[derive(Debug, clap::Args)]
pub(crate) struct GenerateOptions {
    /// Software to configure, or kind of text
    #[arg(value_enum, value_name = "SOFTWARE")]
    pub(crate) what: Generated,

    /// Print the settings for the Redis client of the session store
    #[arg(long)]
    pub(crate) redis: bool,

    /// Address that the application uses [default: 127.0.0.1:11211; with --redis, port 6379]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) address: Option<HostPort>,

    /// Admin addresses of nodes; the first node that replies is asked
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    pub(crate) cluster: Vec<HostPort>,
}

/// The texts that `gen` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Generated {
    /// Tomcat 8 and 9 with memcached-session-manager
    Tomcat,
    /// Tomcat 7 with memcached-session-manager
    Tomcat7,
    /// PHP with php-memcached
    Php,
    /// Django with pymemcache
    Django,
    /// Flask with Flask-Session
    Flask,
    /// Rails with dalli
    Rails,
    /// Rack with dalli
    Rack,
    /// Express with connect-memjs
    Express,
    /// MediaWiki with php-memcached
    Mediawiki,
    /// Laravel with php-memcached
    Laravel,
    /// SimpleSAMLphp with php-memcached
    Simplesamlphp,
    /// Symfony's MemcachedSessionHandler
    Symfony,
    /// Spring Session with spymemcached
    Spring,
    /// A proxy in the place of an agent
    Haproxy,
    /// An agent as a service
    Systemd,
    /// Three nodes in containers
    Compose,
    /// The manual page of this program
    Man,
    /// Completions for bash
    Bash,
    /// Completions for zsh
    Zsh,
    /// Completions for fish
    Fish,
}

/// Options of `health`.
#[derive(Debug, clap::Args)]
pub(crate) struct HealthOptions {
    /// Admin address of the node
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:31211")]
    #[arg(env = "RAFTCACHED_ADMIN", hide_env_values = true)]
    pub(crate) admin: HostPort,

    /// Check whether the node is ready for clients; this is the default
    #[arg(long, conflicts_with = "live")]
    pub(crate) ready: bool,

    /// Check only whether the process is alive
    #[arg(long)]
    pub(crate) live: bool,
}

/// Options of `drain`.
#[derive(Debug, clap::Args)]
pub(crate) struct DrainOptions {
    /// Admin address of the node
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:31211")]
    #[arg(env = "RAFTCACHED_ADMIN", hide_env_values = true)]
    pub(crate) admin: HostPort,

    /// Stop the node even if the cluster loses its quorum
    #[arg(long)]
    pub(crate) force: bool,

    /// Refuse if the cluster would lose its quorum, also where all items are on disk
    ///
    /// For scripts that stop one node after the other and must not stop the cluster.
    #[arg(long, conflicts_with = "force")]
    pub(crate) strict_quorum_check: bool,
}

/// Options of `member`.
#[derive(Debug, clap::Args)]
pub(crate) struct MemberOptions {
    #[command(subcommand)]
    pub(crate) command: MemberCommand,

    /// Admin addresses of nodes; the first node that replies is asked
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', global = true)]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    pub(crate) cluster: Vec<HostPort>,

    /// Output format: text for people, json for programs
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text", global = true)]
    pub(crate) output: Output,
}

/// The action of `member`.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// List the members of the cluster
    List,
    /// Add a node that was started with `--bootstrap-expect 0`
    ///
    /// The node receives all items, then it becomes a voter. A node that is started with --join and
    /// an address of the cluster joins without this command.
    Add {
        /// Name of the node, as given to its --name
        name: String,
        /// Peer address of the node
        #[arg(long, value_name = "HOST:PORT")]
        peer: HostPort,
        #[command(flatten)]
        how: ChangeOptions,
    },
    /// Remove a node, dead or alive
    Remove {
        /// Name of the node
        name: String,
        #[command(flatten)]
        how: ChangeOptions,
    },
    /// Replace a node with one that was started with `--bootstrap-expect 0`
    Replace {
        /// Name of the node to remove, dead or alive
        old: String,
        /// Name of the new node, as given to its --name
        new: String,
        /// Peer address of the new node
        #[arg(long, value_name = "HOST:PORT")]
        peer: HostPort,
        #[command(flatten)]
        how: ChangeOptions,
    },
    /// Let other machines join a node that was started alone
    ///
    /// First add `join`, `peer-listen` and the certificates to the file that the node was started with as
    /// --config. The node then reads them without a restart, and keeps its items and clients.
    Open,
    /// Finish an upgrade, so that commands of the new version are allowed
    ///
    /// `raftcached status` asks for this command when it is needed: all nodes have the new version
    /// then. Afterwards, no node can go back to the old version, not even with its data directory.
    FinishUpgrade,
    /// Start a new cluster from one node after the quorum is lost for good
    ///
    /// Acknowledged writes that this node has not received are lost. Do not use this command if the
    /// other nodes can come back with their data.
    Recover {
        /// Name of the node; give its admin address in --cluster
        #[arg(long, value_name = "NAME")]
        from: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes_some_writes_may_be_lost: bool,
        /// Give up the items of this node, although it is alive; may be repeated
        #[arg(long, value_name = "NAME")]
        discard: Vec<String>,
        /// Show the node's item count and log, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

/// How a change is made.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct ChangeOptions {
    /// Show the steps, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Stop waiting for the change after this many seconds; the change continues
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    pub(crate) timeout: u64,
}

const ONE_SCREEN: &str = "\
{about}
Commands:
{subcommands}
{usage-heading} {usage} [--help] | --version. The default is `server`.
";

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    /// A default may follow the text, on the next line of a terminal.
    #[test]
    fn every_help_text_fits_one_line() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
            let texts = shown.map(|arg| (arg.get_id().to_string(), arg.get_help()));
            let about = (command.get_name().to_owned(), command.get_about());
            for (name, text) in texts.chain([about]) {
                let text = text.map(ToString::to_string).unwrap_or_default();
                let text = text.split(" [default: ").next().unwrap_or_default();
                assert!((1..=80).contains(&text.len()), "{name}: {} bytes: {text}", text.len());
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    /// The first page of help fits on one screen.
    #[test]
    fn all_commands_are_shown_on_one_screen() {
        let mut cli = Cli::command();
        let help = cli.render_help().to_string();
        assert!(help.lines().count() < 24, "{help}");
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
        assert!(cli.get_subcommands().all(|command| help.contains(command.get_name())), "{help}");
    }

    #[test]
    fn dev_passes_options_on() {
        let words = "raftcached dev -m 128 -M -I 2m -vv --election-timeout 100..150";
        let cli = Cli::try_parse_from(words.split(' ')).unwrap();
        let CliCommand::Dev(dev) = cli.command else { panic!("not dev") };
        let want = [
            "--memory-limit=128",
            "--max-item-size=2m",
            "--election-timeout=100..150",
            "--disable-evictions",
            "-v",
            "-v",
        ];
        assert_eq!(dev.passed_on.words(), want);
    }
}
