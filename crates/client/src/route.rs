//! Sends each request to the cluster that holds its key, in nodes and agents alike.
//!
//! ```text
//!   Writes, Router::fetch ──▶ Routes ──▶ Target: this node's cluster, or a Link
//!            ▲                  ▲           │
//!            │              Directory ◀─────┤ newer map
//!            └──────────────────────────────┘ `Elsewhere`
//! ```
//!
//! An endpoint's map is only a hint. A cluster replies `Elsewhere` for each key that it does not
//! serve, which means that nothing was done, and the request is sent again within its first budget.

pub mod directory;
mod explain;
mod flush;
mod listing;
pub mod reads;
pub mod router;
pub mod target;
#[cfg(test)]
mod testing;
pub mod writes;
