//! Whole scripts on a simulated broker, in which a running query must lose and repeat no row.

mod ageing;
mod defaults;
mod generated;
mod overflows;
mod refusals;
mod retractions;
mod site;
mod time;
mod unordered;
mod views;
