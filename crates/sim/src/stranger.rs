//! A node of another installation, which gets an old address of this cluster.
//!
//! It is a cluster of one without items. So an agent that follows it returns false misses, which the
//! oracle finds.

use crate::cluster::Cluster;
use crate::host::Host;
use crate::plan::Name;
use crate::scenario::{Joins, Setup, Storage};

impl Cluster {
    /// Moves `node` to a new address, and starts a stranger with its name at the old one.
    pub(crate) fn pass_address(&mut self, node: Name) -> std::io::Result<()> {
        let id = self.setup.nodes;
        self.network.pass_address(node.0, id);
        let alone =
            Setup { nodes: 0, joins: Joins::All, storage: Storage::Memory, ..self.setup.clone() };
        let stranger = self.stranger.insert(Host::new(id, alone.seed, &alone, &self.network));
        stranger.renamed = Some(node.into());
        stranger.start(&alone, self.now_us, None)
    }

    /// Checks that the stranger stays in its own cluster.
    pub(crate) fn check_stranger(&mut self) -> Result<(), String> {
        let Some(stranger) = &mut self.stranger else { return Ok(()) };
        if stranger.node().is_some_and(|node| 1 < node.view().voters.len()) {
            return Err("a node of another installation has joined".to_owned());
        }
        stranger
            .take_end(&self.setup)
            .map_or(Ok(()), |why| Err(format!("the stranger has ended: {why}")))
    }
}
