//! Code that several fuzz targets share.

pub mod allocations;
pub mod commands;
pub mod input;
pub mod replies;
pub mod stream;
