//! Tests of clients against badly timed answers, and answers that Ottla's brokers never give.

mod brokers;
mod consuming;
mod fetching;
mod hung_brokers;
mod late_answers;
mod logs;
mod pipelining;
mod producing;
mod rebalancing;
