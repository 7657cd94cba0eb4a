//! The suites of converters, transforms and plugin hosts.

mod converters;
mod plugins;
