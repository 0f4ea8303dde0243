//! `raftcached setup`: turns this machine into a node or an application host.
//!
//! ```text
//!   look at this machine and its peers ──▶ refuse, or plan ──▶ change ──▶ start ──▶ wait
//! ```
//!
//! Every refusal comes before the first change. Each change is atomic, and is planned only while it
//! is missing, so a second run continues an interrupted one. The node's configuration comes last:
//! once it exists, the machine counts as set up, and the file decides instead of the options.
//!
//! Every machine gets an agent on the client port. A node has no client port, so that no
//! application can use it by mistake and be without a failover.

mod capacity;
mod configuration;
mod peers;
mod plan;
mod program;
mod secret;
mod site;
mod systemd;
mod units;
mod wait;

use std::path::PathBuf;

use anyhow::Context as _;
use replication::tls::Secrets;

use self::capacity::Capacity;
use self::configuration::{AgentFile, NodeFile};
use self::peers::Peers;
use self::plan::Plan;
use self::program::Program;
use self::site::Site;
use self::systemd::Service;
use crate::commands::layout::bytes;
use crate::commands::member::Exit;
use crate::config::is_node_name;
use crate::config::values::{HostPort, MemoryLimit};
use crate::failure::Failure;
use crate::run::addresses::host_name;
use crate::streams::print_line;

/// The action of `setup`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SetupCommand {
    /// Found a cluster, with this machine as its first node
    ///
    /// Creates the secrets, and prints the command for each other machine. It refuses if one of the
    /// machines already runs a node, or cannot be reached.
    New {
        #[command(flatten)]
        node: NodeSetup,

        /// Item memory of each node in MiB [default: by this machine's memory and free disk]
        #[arg(short = 'm', long, value_name = "MIB")]
        memory_limit: Option<MemoryLimit>,
    },
    /// Make this machine a node, also to add or replace one
    ///
    /// Reads node.secret from standard input. The node takes its -m from the other nodes.
    Node(NodeSetup),
    /// Make this machine an application host
    ///
    /// Reads agent.secret from standard input. The machine of a node already has an agent.
    Agent(SetupOptions),
    /// Only write the systemd units, as for a package or an upgrade
    Units {
        /// Directory for the units, which replace files of the same name
        #[arg(value_name = "DIR")]
        dir: PathBuf,

        /// Absolute path of the program that the units start
        #[arg(long, value_name = "FILE", default_value = program::LOCAL)]
        #[arg(value_parser = units::program_path)]
        program: String,
    },
}

/// Options of `setup new` and `setup node`.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeSetup {
    #[command(flatten)]
    options: SetupOptions,

    /// Name of this node [default: the host name, without its domain]
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    name: Option<String>,
}

/// Options of each kind of machine.
#[derive(Debug, clap::Args)]
pub(crate) struct SetupOptions {
    /// Machines of the nodes, as HOST, or as HOST:PORT if the peer port is not 21211
    #[arg(value_name = "HOST", required = true, value_delimiter = ',')]
    #[arg(value_parser = site::peer_address)]
    nodes: Vec<HostPort>,

    /// Port of the agent for applications [default: 11211; with --instance, the peer port - 10000]
    #[arg(short = 'p', long, value_name = "PORT")]
    #[arg(value_parser = clap::value_parser!(u16).range(1024..))]
    port: Option<u16>,

    /// Name of a further cluster on the same machines, which needs its own peer port
    #[arg(long, value_name = "NAME", value_parser = site::instance_name)]
    instance: Option<String>,

    /// Show the changes, and make none
    #[arg(long)]
    dry_run: bool,
}

/// What this machine is to become.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The first node of a new cluster, with the `-m` that the operator has given.
    Founder(Option<MemoryLimit>),
    Node,
    ApplicationHost,
}

/// Sets this machine up, and returns the exit status.
///
/// # Errors
///
/// If the machine or its peers do not allow that, or the services do not come to serve.
pub(crate) fn run(command: &SetupCommand) -> Result<u8, Failure> {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    match command {
        SetupCommand::New { node, memory_limit } => {
            set_up(Role::Founder(*memory_limit), &node.options, node.name.as_deref())?;
        }
        SetupCommand::Node(node) => set_up(Role::Node, &node.options, node.name.as_deref())?,
        SetupCommand::Agent(options) => set_up(Role::ApplicationHost, options, None)?,
        SetupCommand::Units { dir, program } => plan::write_units(dir, units::all(program))?,
    }
    Ok(0)
}

fn set_up(role: Role, options: &SetupOptions, name: Option<&str>) -> Result<(), Failure> {
    let exit = |exit: Exit| move |error| Failure { status: exit as u8, error };
    let site = Site::new(options).map_err(exit(Exit::Usage))?;
    let lock = systemd::lock().map_err(exit(Exit::Unsafe))?;
    let setup = Setup::decide(role, site, options.port, name).map_err(exit(Exit::Unsafe))?;
    let plan = Plan::of(&setup)?;
    print_line(format_args!("{}\n", setup.choices()));
    if options.dry_run {
        plan.show();
        return Ok(());
    }
    plan.execute()?;
    drop(lock);
    if matches!(role, Role::Founder(_)) {
        print_line(format_args!("\n{}", setup.site.next_steps(&setup.program)));
    }
    Ok(wait::until_served(&setup)?)
}

/// The decisions about this machine.
struct Setup {
    site: Site,
    program: Program,
    /// On an application host, the secret of the nodes is empty.
    secrets: Secrets,
    /// `None` on an application host.
    node: Option<NodeFile>,
    agent: AgentFile,
}

impl Setup {
    /// Looks at this machine and its peers, and changes nothing.
    fn decide(
        role: Role,
        site: Site,
        port: Option<u16>,
        name: Option<&str>,
    ) -> anyhow::Result<Self> {
        let program = Program::find()?;
        let (kept_node, kept_agent) = (NodeFile::read(&site)?, AgentFile::read(&site)?);
        let secrets = secret::obtain(role, &site)?;
        let peers = Peers::visit(&site.peers, &secrets)?;
        let has = |secret: secret::Kind| site.file(secret.file).exists();
        let is_repeated = match role {
            Role::Founder(_) | Role::Node => kept_node.is_some() && has(secret::NODE),
            Role::ApplicationHost => kept_agent.is_some() && has(secret::AGENT),
        };
        match role {
            _ if is_repeated => {}
            Role::Founder(_) => site.check_founder().and_then(|()| peers.check_none_runs())?,
            Role::Node | Role::ApplicationHost => peers.check_one_replies(&site)?,
        }
        let addresses = peers.with_members();
        kept_node.iter().try_for_each(|kept| kept.check(&site, &addresses, role, name))?;
        kept_agent.iter().try_for_each(|kept| kept.check(&site, &addresses, port))?;
        if role != Role::ApplicationHost && peers.are_new() {
            kept_node.iter().try_for_each(|kept| kept.check_same_machines(&site))?;
        }
        let node = match kept_node {
            None if role != Role::ApplicationHost => Some(new_node(role, &site, &peers, name)?),
            // The file may be a copy from another machine.
            Some(kept) if role == Role::Node && !Service::ask(&site.node_unit())?.runs => {
                peers.check_name(&kept.name).map(|()| Some(kept))?
            }
            kept => kept,
        };
        if role == Role::Node && !is_repeated && peers.are_new() {
            site.check_is_named("name the same machines as for `setup new`")?;
            peers.check_can_form()?;
        }
        let agent = AgentFile::choose(&site, kept_agent, &addresses, port, node.as_ref())?;
        let node = node.filter(|_| role != Role::ApplicationHost);
        let setup = Self { site, program, secrets, node, agent };
        setup.check_ports()?;
        Ok(setup)
    }

    fn check_ports(&self) -> anyhow::Result<()> {
        let Self { site, node, agent, .. } = self;
        let has_agent = Service::ask(&site.agent_unit())?.runs;
        if !has_agent {
            let remedy = "stop the program that has it, or give the agent another port with --port";
            site::check_free("client", &site::local(agent.port), remedy)?;
            site::check_free("agent's admin", &agent.admin, STOP_IT)?;
        }
        if node.as_ref().is_some_and(|node| node.text.is_some()) {
            site::check_free("peer", &site.peer_listen(), STOP_IT)?;
            site::check_free("metrics", &site.metrics_listen(), STOP_IT)?;
            // An agent that had the machine to itself gives this port up at its restart.
            if !has_agent {
                site::check_free("admin", &site.admin(), STOP_IT)?;
            }
        }
        Ok(())
    }

    fn choices(&self) -> String {
        let Self { site, node, agent, .. } = self;
        let of_node = node.iter().flat_map(|NodeFile { name, memory_limit, text, .. }| {
            let node = ("node", format!("{name}, with {} for items", bytes(*memory_limit)));
            let chosen = [
                ("nodes", site.machines()),
                ("peers", format!("{}, with mutual TLS", site.peer_listen())),
                ("data", site.data_dir().display().to_string()),
                ("metrics", site.metrics_listen().to_string()),
                ("backups", format!("{}, every five minutes", site.backup_dir().display())),
            ];
            [node].into_iter().chain(chosen.into_iter().filter(|_| text.is_some()))
        });
        let rows =
            of_node.chain([("agent", format!("{}, for applications", site::local(agent.port)))]);
        rows.map(|(what, choice)| format!("{what:<9}{choice}")).collect::<Vec<_>>().join("\n")
    }
}

fn new_node(
    role: Role,
    site: &Site,
    peers: &Peers,
    name: Option<&str>,
) -> anyhow::Result<NodeFile> {
    let host = host_name();
    let name = name.unwrap_or_else(|| host.split('.').next().unwrap_or_default());
    let name = node_name(name).map_err(anyhow::Error::msg);
    let name = name.with_context(|| format!("the host name {host:?} is no name: give --name"))?;
    peers.check_name(&name)?;
    let capacity = Capacity::of_machine(site, NodeFile::other_limits(site)?)?;
    let memory_limit = match role {
        Role::Founder(Some(MemoryLimit(given))) => given,
        Role::Founder(None) => capacity.choose(),
        Role::Node | Role::ApplicationHost => peers.memory_limit(),
    };
    capacity.check(memory_limit)?;
    NodeFile::new(site, &name, memory_limit, &peers.with_members())
}

fn node_name(text: &str) -> Result<String, &'static str> {
    is_node_name(text).then(|| text.to_owned()).ok_or("expected 1 to 64 letters, digits or .-_")
}

const STOP_IT: &str = "stop the program that has it";
