//! A worker of Connect, and its REST API.
