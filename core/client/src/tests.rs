//! What clients do when brokers answer as no broker of Ottla's own would, or at the worst moment.

mod brokers;
mod consuming;
mod producing;
