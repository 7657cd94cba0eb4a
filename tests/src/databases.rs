//! PostgreSQL, MariaDB and an S3 server on loopback.
