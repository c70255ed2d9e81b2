//! Logical replication into Cairn, from PostgreSQL or another Cairn.
