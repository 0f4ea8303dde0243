//! A simulated `raftcached server`. It stops, and stands by, with the program's own code.

use std::future::pending;
use std::sync::Arc;

use endpoint::{Role, Standby, StandbyProcess};
use frontend::SimulatedConnection;
use parking_lot::Mutex;
use replication::world::Net;
use replication::{Agent, AgentConfig, Fatal, Node, NodeConfig};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::agent::keep_reporting;
use crate::process::Process;

/// A process that runs a node.
pub struct NodeProcess {
    pub(crate) process: Process,
    shared: Arc<Mutex<Shared>>,
    is_told_to_end: watch::Sender<bool>,
}

/// The state that the simulation sees from outside.
#[derive(Default)]
struct Shared {
    node: Option<Node>,
    standby: Option<Standby>,
    ended: Option<Ended>,
}

/// The end of a replica.
pub struct Ended {
    /// The reason, for the log and the checks.
    pub why: String,
    /// Takes the configuration of the next replica, if the process goes on as a standby.
    pub successor: Option<oneshot::Sender<NodeConfig>>,
}

/// The main task of the process.
struct Main {
    shared: Arc<Mutex<Shared>>,
    is_told_to_end: watch::Receiver<bool>,
    name: String,
    /// The current replica, and the task that ends after its others.
    replica: (Node, JoinHandle<()>),
}

impl NodeProcess {
    /// Starts a node. Nothing runs before [`Process::run`]. `agents_net` is for the agent of a
    /// standby, whose connections outlast those of each replica.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub fn start(
        seed: u64,
        may_freeze: bool,
        config: NodeConfig,
        agents_net: Arc<dyn Net>,
    ) -> std::io::Result<Self> {
        let process = Process::start(seed, may_freeze)?;
        let (shared, (is_told_to_end, told)) = (Arc::default(), watch::channel(false));
        let own = Arc::clone(&shared);
        process.spawn(async move {
            let (Ok(why) | Err(why)) = live(config, agents_net, &own, told).await;
            own.lock().ended = Some(Ended { why, successor: None });
        });
        Ok(Self { process, shared, is_told_to_end })
    }

    /// The node, once it has started.
    pub fn node(&self) -> Option<Node> {
        self.shared.lock().node.clone()
    }

    /// Whether an agent in this process serves its clients.
    pub fn has_agent(&self) -> bool {
        self.shared.lock().standby.is_some()
    }

    /// Serves a client; `None` if the node has not started.
    pub fn serve(&self, connection: SimulatedConnection) -> Option<()> {
        let standby = self.shared.lock().standby.clone();
        let serving = match standby {
            Some(standby) => endpoint::serve_standby(connection, standby),
            None => endpoint::serve_node(connection, self.node()?.client()),
        };
        self.process.spawn(serving).map(drop)
    }

    /// Stops the node as SIGTERM does; `None` if it has not started.
    pub fn stop(&self) -> Option<()> {
        self.node()?;
        self.is_told_to_end.send_replace(true);
        Some(())
    }

    /// The end of the replica, once.
    pub fn take_end(&self) -> Option<Ended> {
        self.shared.lock().ended.take()
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // A remaining handle would keep the node's log open, and its waits would never end.
        *self.shared.lock() = Shared::default();
    }
}

/// Returns why the process ends.
async fn live(
    config: NodeConfig,
    net: Arc<dyn Net>,
    shared: &Arc<Mutex<Shared>>,
    is_told_to_end: watch::Receiver<bool>,
) -> Result<String, String> {
    let (name, join, timing) = (config.name.clone(), config.join.clone(), config.timing);
    let is_diskless = config.data_dir.is_none();
    let replica = start_replica(config, shared).await?;
    let node = replica.0.clone();
    let mut main = Main { shared: Arc::clone(shared), is_told_to_end, name, replica };
    let ending = tokio::select! {
        biased;
        () = node.turned_away() => {
            let clusters = vec![join.into_iter().chain(node.peers()).collect()];
            let (agent, life) = Agent::start_here(AgentConfig { clusters, tls: None, timing, net });
            tokio::spawn(life);
            let standby = shared.lock().standby.insert(Standby::new(agent, is_diskless)).clone();
            standby.run(node, &mut main).await?
        }
        () = main.told_to_end() => Ok(()),
        fatal = failure(&node) => Err(fatal),
    };
    ending.map_err(|fatal| describe(&fatal))?;
    Ok(main.stop().await)
}

async fn start_replica(
    config: NodeConfig,
    shared: &Mutex<Shared>,
) -> Result<(Node, JoinHandle<()>), String> {
    let started = replication::start_here(config).await;
    let (node, life) =
        started.map_err(|error| format!("did not start: {:#}", anyhow::Error::from(error)))?;
    shared.lock().node = Some(node.clone());
    Ok((node, tokio::spawn(life)))
}

async fn failure(node: &Node) -> Fatal {
    match node.serving().await {
        Err(fatal) => fatal,
        Ok(()) => node.stopped().await,
    }
}

fn describe(fatal: &Fatal) -> String {
    if *fatal == Fatal::Removed { "removed".to_owned() } else { format!("died: {fatal}") }
}

impl Main {
    async fn told_to_end(&mut self) {
        // The sender lives as long as the process.
        let _ = self.is_told_to_end.wait_for(|is_told| *is_told).await;
    }

    /// Returns why the process ends. Being removed does not cut the steps short.
    async fn stop(self) -> String {
        let ((node, life), mut why) = (self.replica, "stopped");
        let stopping = node.clone();
        tokio::spawn(async move { endpoint::stop_node(&stopping, || (), async {}).await });
        let dying = async {
            let fatal = failure(&node).await;
            // An orderly stop ends the node's tasks one by one.
            let is_orderly = fatal.to_string().ends_with("the raft thread has stopped");
            if fatal == Fatal::Removed {
                why = "removed";
            } else if !is_orderly {
                return describe(&fatal);
            }
            pending().await
        };
        tokio::select! {
            biased;
            _ = life => why.to_owned(),
            why = dying => why,
        }
    }
}

impl StandbyProcess for Main {
    type Ending = ();
    type Error = String;

    /// The simulated operator asks nodes directly, so there is no admin port to hand over.
    fn change_role(&mut self, _: Role<'_>) -> Result<(), String> {
        Ok(())
    }

    async fn next_ending(&mut self, role: Role<'_>) -> Result<(), String> {
        match role {
            Role::Voter(_) => self.told_to_end().await,
            Role::Agent(agent) => tokio::select! {
                biased;
                () = keep_reporting(agent.clone(), self.name.clone()) => {}
                () = self.told_to_end() => {}
            },
        }
        Ok(())
    }

    async fn replace(&mut self, old: Node, fatal: Option<Fatal>) -> Result<Node, String> {
        (&mut self.replica.1).await.map_err(|error| error.to_string())?;
        let why = fatal.as_ref().map_or(DISPLACED.to_owned(), describe);
        let (successor, config) = oneshot::channel();
        self.shared.lock().node = None;
        self.shared.lock().ended = Some(Ended { why, successor: Some(successor) });
        let config = config.await.map_err(|error| error.to_string())?;
        let config = NodeConfig { standby_of: old.peers(), ..config };
        self.replica = start_replica(config, &self.shared).await?;
        Ok(self.replica.0.clone())
    }
}

/// The reason for the end of a former standby's replica that has given its vote back.
pub const DISPLACED: &str = "displaced";
