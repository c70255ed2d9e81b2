//! Change streams: logical replication in and out, and change feeds.
