//! State in one partition of a topic, which any number of instances write in turn.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]
