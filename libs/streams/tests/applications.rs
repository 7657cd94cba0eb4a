//! Applications with sockets and files against real brokers: Ottla, or those of `OTTLA_TEST_PEERS`.

mod examples;
mod instances;
mod java;
mod kills;
mod quickstart;
mod site;
