//! The life of a node for which its cluster had no vote, for the program and the simulator alike.
//!
//! An agent in the same process serves its clients, so that they notice none of these steps:
//!
//! ```text
//!   waits ──a vote is free──▶ copies ──▶ votes ──a named node is back──▶ leaves
//!     ▲                          │ turned away                              │
//!     └────── a new replica ─────┴──────────────────────────────────────────┘
//! ```
//!
//! The agent reads from the local copy while there is one. Its writes cost a loopback round trip
//! while this node leads. Only a standby with a data directory restarts its process if it is turned
//! away during the copy.

use replication::{Agent, Fatal, Node};

use crate::backend::AgentBackend;
use crate::own_copy::OwnCopy;
use crate::stop::stop_replica;

/// The part of a standby that outlasts its replicas; cheap to clone.
#[derive(Clone)]
pub struct Standby {
    agent: Agent,
    copy: OwnCopy,
    is_diskless: bool,
}

/// The part of a standby that answers operators.
#[derive(Clone, Copy)]
pub enum Role<'a> {
    /// The node waits, copies or leaves.
    Agent(&'a Agent),
    /// The node votes.
    Voter(&'a Node),
}

/// The process around a standby.
pub trait StandbyProcess {
    /// An order to end, such as a signal.
    type Ending;
    /// A failure that ends the process.
    type Error;

    /// Lets `role` answer operators from now on.
    ///
    /// # Errors
    ///
    /// If the process cannot go on.
    fn change_role(&mut self, role: Role<'_>) -> Result<(), Self::Error>;

    /// Waits for an order to end. An agent reports to the cluster meanwhile. Must be cancel safe.
    fn next_ending(
        &mut self,
        role: Role<'_>,
    ) -> impl Future<Output = Result<Self::Ending, Self::Error>>;

    /// Starts an empty replica in place of `old`, which has failed with `fatal` or was displaced.
    fn replace(
        &mut self,
        old: Node,
        fatal: Option<Fatal>,
    ) -> impl Future<Output = Result<Node, Self::Error>>;
}

/// Why a replica's time is over.
enum End<T> {
    Told(T),
    Failed(Fatal),
    Displaced,
}

impl Standby {
    /// A standby whose clients `agent` serves.
    pub fn new(agent: Agent, is_diskless: bool) -> Self {
        Self { agent, copy: OwnCopy::default(), is_diskless }
    }

    pub(crate) fn backend(self) -> AgentBackend {
        AgentBackend::new(self.agent, None, Some(self.copy))
    }

    /// Runs one replica after the other, beginning with `node` in the role of an agent. Returns the
    /// order to end, or the failure of the last replica. The caller stops that replica.
    ///
    /// # Errors
    ///
    /// Those of `process`.
    pub async fn run<P: StandbyProcess>(
        &self,
        mut node: Node,
        process: &mut P,
    ) -> Result<Result<P::Ending, Fatal>, P::Error> {
        loop {
            let fatal = match self.accompany(&node, process).await? {
                End::Told(ending) => return Ok(Ok(ending)),
                End::Failed(fatal) if calls_for_new_replica(&fatal) && self.is_diskless => {
                    tracing::warn!("{fatal}: serving as a standby again");
                    self.act_as_agent(process)?;
                    node.halt().await;
                    Some(fatal)
                }
                End::Failed(fatal) => {
                    self.copy.set(None);
                    return Ok(Err(fatal));
                }
                End::Displaced => {
                    tracing::info!(
                        "a node that --join names has a vote again: serving as a standby"
                    );
                    self.act_as_agent(process)?;
                    // The vote may have to be held for minutes. The caller's stop repeats the steps.
                    tokio::select! {
                        biased;
                        ending = process.next_ending(Role::Voter(&node)) => return ending.map(Ok),
                        () = stop_replica(&node) => None,
                    }
                }
            };
            node = process.replace(node, fatal).await?;
        }
    }

    fn act_as_agent<P: StandbyProcess>(&self, process: &mut P) -> Result<(), P::Error> {
        self.copy.set(None);
        process.change_role(Role::Agent(&self.agent))
    }

    /// Lets `node` answer reads and operators as soon as it votes, and waits for its end.
    async fn accompany<P: StandbyProcess>(
        &self,
        node: &Node,
        process: &mut P,
    ) -> Result<End<P::Ending>, P::Error> {
        tokio::select! {
            biased;
            ending = process.next_ending(Role::Agent(&self.agent)) => {
                self.agent.say_goodbye().await;
                return ending.map(End::Told);
            }
            joined = node.serving() => if let Err(fatal) = joined {
                return Ok(End::Failed(fatal));
            },
        }
        tracing::info!("this node has a copy of the items, and votes");
        self.copy.set(Some(node.client()));
        process.change_role(Role::Voter(node))?;
        self.agent.say_goodbye().await;
        tokio::select! {
            biased;
            ending = process.next_ending(Role::Voter(node)) => ending.map(End::Told),
            fatal = node.stopped() => Ok(End::Failed(fatal)),
            () = node.displaced() => Ok(End::Displaced),
        }
    }
}

/// Whether a node that has ended with `fatal` goes on without its items.
pub fn calls_for_new_replica(fatal: &Fatal) -> bool {
    matches!(
        fatal,
        Fatal::GivenUp(_)
            | Fatal::Missed { .. }
            | Fatal::Strayed(_)
            | Fatal::Succeeded { .. }
            | Fatal::Voted
    )
}
