//! Recovery after the loss of a majority: one survivor's state becomes a cluster of its own.

pub(crate) mod image;
pub(crate) mod survivor;
