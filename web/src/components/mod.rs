//! The page's components.

mod app;
mod board;
mod broker;
mod cluster;
mod editor;
mod figure;
mod frames;
mod inspector;
mod lag;
mod lane;
mod mirror;
mod overview;
mod parts;
mod reader;
mod scenes;
mod sketch;
mod space_time;
mod steps;
mod streams;
mod task;
pub mod terminal;
mod timeline;
mod wire;

pub use app::{App, run};
pub use cluster::{Cluster, ClusterProps};
pub use frames::{Frames, FramesProps};
pub use lag::{JudgedLag, JudgedLagProps, LagProps};
pub use space_time::{SpaceTime, SpaceTimeProps};
pub use wire::{Wire, WireProps};
