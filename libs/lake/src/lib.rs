//! Topics as Iceberg tables.
