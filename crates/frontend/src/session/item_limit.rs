//! An endpoint without `-I` accepts every item that its cluster does.
//!
//! A connection asks for the cluster's limit until it knows it, and again before it refuses an
//! item.

use engine::Backend;

use super::Session;

impl<B: Backend> Session<B> {
    /// Returns whether this connection's limit has risen.
    #[cold]
    pub(super) fn follow_item_limit(&mut self) -> bool {
        let follows = self.context.shared.options.follows_item_len_max;
        let Some(of_cluster) = self.backend.item_len_max().filter(|_| follows) else {
            return false;
        };
        self.lacks_item_limit = false;
        let before = self.limits.item_len_max;
        self.limits.item_len_max = before.max(of_cluster);
        before < of_cluster
    }
}
