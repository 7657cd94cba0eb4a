//! The components that all views share. `www/console/console.css` has their styles.

pub(crate) mod change;
pub(crate) mod field;
pub(crate) mod hooks;
pub(crate) mod layout;
pub(crate) mod notice;
pub(crate) mod plot;
pub(crate) mod table;
pub(crate) mod text;
