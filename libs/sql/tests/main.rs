//! The suites of SQL's language.

mod duckdb;
mod session;
mod statements;
mod table_faults;
mod watermarks;
