//! One node: the raft thread with everything on it, and the handles to it.
//!
//! ```text
//!   start ──▶ raft thread: duties, services, life ◀── Node, from any thread
//!                               ▲
//!                               └── Client: reads and writes of connections
//! ```

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ::client::agent::report::RefusedCommands;
use ::client::link::explanation::Explanation;
use consensus::raft::storage::Storage;
use engine::Unavailable;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use transport::env::fatal::Fatal;
use transport::env::world::Offload;
use transport::forward::stream::Forward;
use transport::peer::accept::Opening;
use transport::peer::leader::Leader;
use transport::peer::tls::PeerTls;

use crate::facts::view::View;
use crate::facts::{ClientFigures, Clients, NodeFacts};
use crate::members::Members;
use crate::members::error::MemberError;
use crate::members::plan::MemberChange;
use crate::recover::survivor::{self, Survivor};
use crate::resize::keeper::MapKeeper;
use crate::resize::request::{Resize, ResizePlan};

mod client;
mod config;
mod hand_over;
mod leave;
mod life;
mod outlook;
mod readiness;
mod report;
mod standby;
mod start;
#[cfg(test)]
mod tests;
mod upgrade;

pub use client::Client;
pub use config::{Addresses, LogLimits, NodeConfig};
pub use readiness::NotReady;
pub use start::{start, start_here};

use life::NodeState;

/// A running node; cheap to clone.
#[derive(Clone)]
pub struct Node {
    client: Client,
    members: Arc<Members>,
    /// The raft thread's runtime.
    runtime: Handle,
    state: watch::Receiver<NodeState>,
    stop: Arc<watch::Sender<bool>>,
    storage: Arc<Storage>,
    offload: Offload,
    openings: mpsc::Sender<Opening>,
}

impl Node {
    /// Resolves once this replica has caught up and may answer clients.
    ///
    /// # Errors
    ///
    /// [`Fatal`] if the replica will never serve.
    pub async fn serving(&self) -> Result<(), Fatal> {
        let mut state = self.state.clone();
        let state = state.wait_for(|state| *state != NodeState::Starting).await;
        match state.as_deref() {
            Ok(NodeState::Dead(fatal)) => Err(fatal.clone()),
            Ok(NodeState::Serving | NodeState::Starting) => Ok(()),
            Err(_) => Err(Fatal::Raft("the raft thread has stopped".to_owned())),
        }
    }

    /// Whether this node answers clients and is not cut off from a quorum.
    pub fn is_serving(&self) -> bool {
        self.facts().readiness.is_serving() && !self.members.replica.is_isolated()
    }

    /// Resolves with the reason when the node must stop.
    pub async fn stopped(&self) -> Fatal {
        let mut state = self.state.clone();
        match state.wait_for(|state| matches!(state, NodeState::Dead(_))).await.as_deref() {
            Ok(NodeState::Dead(fatal)) => fatal.clone(),
            Ok(NodeState::Serving | NodeState::Starting) | Err(_) => {
                Fatal::Raft("the raft thread has stopped".to_owned())
            }
        }
    }

    /// What this node waits for before it serves, in words that follow "waiting"; or nothing.
    pub fn waits(&self) -> String {
        self.facts().members.waiting.reason()
    }

    /// Sets the callbacks that count this node's clients. Only the first call has an effect.
    pub fn count_clients_by(
        &self,
        figures: impl Fn() -> ClientFigures + Send + Sync + 'static,
        refused: impl Fn() -> RefusedCommands + Send + Sync + 'static,
    ) {
        let clients = Clients { figures: Box::new(figures), refused: Box::new(refused) };
        let _ = self.facts().clients.set(clients);
    }

    /// The state of `key`, for `raftcached explain`.
    ///
    /// # Errors
    ///
    /// The error that a client would get for a read of the key.
    pub fn explain(&self, key: Vec<u8>) -> BoxFuture<'_, Result<Explanation, Unavailable>> {
        Box::pin(async move {
            let router = Arc::clone(self.client.writes.router());
            let explained = self.on_raft_thread(async move { router.explain(&key).await }.boxed());
            explained.await.unwrap_or(Err(Unavailable::Draining))
        })
    }

    /// This replica's view of the cluster.
    pub fn view(&self) -> View {
        self.facts().view()
    }

    /// Moves leadership to the node called `to`, or to the best other voter. Works on any node.
    /// Returns the name of the node that leads then, which is another one if `to` does not respond.
    /// The chosen leader ignores higher priorities for its term.
    ///
    /// # Errors
    ///
    /// [`MemberError`] when there is no leader, or the target cannot take over.
    pub fn move_leader(&self, to: Option<String>) -> BoxFuture<'_, Result<String, MemberError>> {
        Box::pin(async move {
            let leader = self.transfer(to.clone()).await?;
            if to.is_none_or(|to| to == leader) {
                let (members, name) = (Arc::clone(&self.members), leader.clone());
                self.on_raft_thread(async move { members.confirm_leader(&name).await }).await;
            }
            Ok(leader)
        })
    }

    async fn transfer(&self, to: Option<String>) -> Result<String, MemberError> {
        let node = self.clone();
        let to = to.unwrap_or_default();
        let moved = self.on_raft_thread(async move {
            match node.members.replica.leader.current() {
                Leader::Me => node.members.move_leader(&to).await,
                Leader::Peer(leader) => node.members.ask_to_move(&leader, to).await,
                Leader::Nobody => Err(MemberError::NoLeader),
            }
        });
        moved.await.unwrap_or(Err(MemberError::NoLeader))
    }

    /// Changes the members as an operator asked. Works on any node. Returns the steps, in order;
    /// with `dry_run`, those that would be taken.
    ///
    /// Success means only that the change has begun: a new member votes once it has caught up.
    ///
    /// # Errors
    ///
    /// [`MemberError`]; only after `Undecided` may the request have had an effect.
    pub fn change_members(
        &self,
        change: MemberChange,
        dry_run: bool,
    ) -> BoxFuture<'_, Result<Vec<String>, MemberError>> {
        Box::pin(async move {
            let node = self.clone();
            let changed =
                self.on_raft_thread(async move { node.members.change(&change, dry_run).await });
            changed.await.unwrap_or(Err(MemberError::NoLeader))
        })
    }

    /// Plans a move of keys to a new cluster or out of an old one, and begins it. Works on any
    /// node.
    ///
    /// # Errors
    ///
    /// [`MemberError`]; only after `Undecided` may the request have had an effect, and the request
    /// can be repeated.
    pub fn resize(&self, request: Resize) -> BoxFuture<'_, Result<ResizePlan, MemberError>> {
        Box::pin(async move {
            let keeper = self.map_keeper();
            let planned = self.on_raft_thread(async move { keeper.resize(&request).await }.boxed());
            planned.await.unwrap_or(Err(MemberError::NoLeader))
        })
    }

    /// This replica's copy of the map of the keys, if it has one.
    pub fn share(&self) -> Option<Arc<engine::Share>> {
        self.members.replica.reader.share()
    }

    fn map_keeper(&self) -> MapKeeper {
        let (home, router) =
            (Arc::clone(&self.client.parts), Arc::clone(self.client.writes.router()));
        MapKeeper { home, router, facts: Arc::clone(self.facts()) }
    }

    /// Lets other machines join a node that is alone: listens for them at `listen`, which others
    /// reach as `peer`, and demands certificates if there is `tls`.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`] if there are other members, or the address cannot be taken.
    pub fn open_to_peers(
        &self,
        listen: Vec<SocketAddr>,
        tls: Option<Arc<PeerTls>>,
        peer: String,
    ) -> BoxFuture<'_, Result<(), MemberError>> {
        Box::pin(async move {
            let (members, openings) = (Arc::clone(&self.members), self.openings.clone());
            let opened = self.on_raft_thread(async move {
                members.check_alone()?;
                let (done, opened) = oneshot::channel();
                let opening = Opening { addresses: listen.clone(), tls: tls.clone(), done };
                let opened = async {
                    openings.send(opening).await.map_err(io::Error::other)?;
                    opened.await.map_err(io::Error::other)?
                };
                let refuse =
                    |error| MemberError::Refused(format!("cannot listen on {listen:?}: {error}"));
                opened.await.map_err(refuse)?;
                members.replica.channels.set_tls(tls);
                members.move_to(peer).await
            });
            opened.await.unwrap_or(Err(MemberError::NoLeader))
        })
    }

    /// The state that this node holds of a cluster whose majority is gone.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`] while a majority of the voters answers.
    pub fn survivor(&self) -> BoxFuture<'_, Result<Survivor, MemberError>> {
        Box::pin(async move {
            let facts = Arc::clone(self.facts());
            self.on_raft_thread(async move { survivor::survivor(&facts).await })
                .await
                .unwrap_or(Err(MemberError::NoLeader))
        })
    }

    /// Saves the state for a new cluster ([`crate::RecoveryImage::read`]), if a majority is gone.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`] while a majority answers, while another node of the cluster lives
    /// that is not in `discard`, or if the file cannot be written.
    pub fn save_survivor(
        &self,
        file: std::fs::File,
        discard: Vec<String>,
    ) -> BoxFuture<'_, Result<(), MemberError>> {
        Box::pin(async move {
            let node = self.clone();
            self.on_raft_thread(async move {
                survivor::save(node.facts(), &node.offload, file, &discard).await
            })
            .await
            .unwrap_or(Err(MemberError::NoLeader))
        })
    }

    /// Transfers leadership if this node leads, and refuses leadership from now on. Call this
    /// before shutdown. The node still votes and replicates.
    ///
    /// # Errors
    ///
    /// [`MemberError`] if leadership stays here, as it does on a single node.
    pub fn give_up_leadership(&self) -> BoxFuture<'_, Result<(), MemberError>> {
        Box::pin(async move {
            self.members.replica.retire();
            if self.members.replica.leader.current() == Leader::Me {
                self.transfer(None).await?;
            }
            Ok(())
        })
    }

    fn forward(&self) -> Forward {
        let channels = Arc::clone(&self.members.replica.channels);
        let lead = self.client.parts.lead.clone();
        let serve_here = Arc::new(move |end| lead.clone().serve(end).boxed());
        Forward { channels, serve_here }
    }

    fn facts(&self) -> &Arc<NodeFacts> {
        &self.client.parts.facts
    }

    /// Resolves once the raft thread has run a task, which shows that the thread does not hang.
    pub async fn pulse(&self) {
        let _ = self.on_raft_thread(async {}).await;
    }

    /// Stops raft and all tasks of this node.
    pub fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let replica = Arc::clone(&self.members.replica);
            let stop = Arc::clone(&self.stop);
            let storage = Arc::clone(&self.storage);
            let offload = self.offload.clone();
            self.on_raft_thread(async move {
                replica.shutdown().await;
                storage.close(&offload).await;
                let _ = stop.send(true);
            })
            .await;
        })
    }

    /// The handle for client connections.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Runs `work` on the raft thread, from any runtime; `None` if the raft thread has ended.
    async fn on_raft_thread<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        // The task ends with its answer, so that its handle is not needed.
        self.runtime.spawn(async move {
            let _ = sender.send(work.await);
        });
        receiver.await.ok()
    }
}
