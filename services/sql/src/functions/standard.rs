//! The usual functions of other databases that ksqlDB lacks, with PostgreSQL's meanings.

pub(super) mod arrays;
mod calendar;
pub(super) mod json;
mod templates;
pub(super) mod text;
pub(super) mod time;
