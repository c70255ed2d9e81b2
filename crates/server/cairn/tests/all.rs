//! All integration tests of this crate in one binary: each would link everything below it once more.
//! `architecture` checks that every file is listed here.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "a test is its own host")]

mod backup;
mod browser;
mod certs;
mod changes;
mod command_line;
mod console;
mod contention;
mod decoding;
mod demo;
mod encodings;
mod export;
mod feeds;
mod fuzz;
mod generated;
mod hostile;
mod import;
mod isolation;
mod isolation_runner;
mod kafka_broker;
mod limits;
mod logins;
mod long_transactions;
mod manual;
mod migrate;
mod monitoring;
mod notifications;
mod passwords;
mod pg_dump;
mod process;
mod protocol;
mod races;
mod recorded;
mod recover;
mod references;
mod retention;
mod secure_cluster;
mod shell;
mod slt;
mod slt_runner;
mod subscription;
mod terminal;
mod tls;
mod tpcc;
mod wire;
