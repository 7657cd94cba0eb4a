//! The suites of SQL's language.

mod random;
mod scripts;
mod session;
mod statements;
mod table_faults;
mod watermarks;
