//! The console's decisions. Nothing here needs a browser.

pub(crate) mod cluster;
pub(crate) mod command;
pub(crate) mod csv;
pub(crate) mod format;
pub(crate) mod health;
pub(crate) mod problem;
pub(crate) mod records;
pub(crate) mod route;
pub(crate) mod server;
pub(crate) mod topic_settings;
pub(crate) mod visible;
pub(crate) mod words;
