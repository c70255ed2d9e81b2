//! A bank on three nodes whose changes go to a feed and to PostgreSQL, and from there back into another database of the cluster.

use std::path::{Path, PathBuf};

use super::copies::{self, Rows};
use crate::cluster::{Cluster, Node, Port, Postgres, Session, Shape};
use crate::error::Result;
use crate::load::client;
use crate::scenarios::bed::Bed;
use crate::system::job::Job;
use crate::system::wait;

const TABLES: &str = "CREATE TABLE accounts (id int PRIMARY KEY, place int UNIQUE, balance int);
    CREATE TABLE transfers (id bigserial PRIMARY KEY, amount int); CREATE PUBLICATION bank FOR TABLE accounts, transfers";

/// As in `transfer.sql`.
pub const ACCOUNTS: u32 = 50;

const CATCH_UP_SECONDS: u64 = 180;

pub struct Circuit {
    pub postgres: Postgres,
    pub cluster: Cluster,
    /// A pgbench at each node.
    writers: [Option<Job>; 3],
    rate: u32,
}

impl Circuit {
    /// `slots` are the names and plugins of further slots, which are created before the first row.
    pub fn start(
        bed: &Bed,
        binary: PathBuf,
        postgres_bin: &Path,
        rate: u32,
        slots: &[(&str, &str)],
    ) -> Result<Circuit> {
        let external = bed.dir().join("external");
        std::fs::create_dir(&external)?;
        let flags = vec![format!("--external-dir={}", external.display())];
        let cluster = bed.start(Shape { binary, flags, ..bed.shape(3) })?;
        let mut postgres = bed.start_postgres(postgres_bin, cluster.shape.base_port, 1)?;
        for setting in ["wal_level = logical", "wal_retrieve_retry_interval = 500"] {
            Session::connect(&postgres.url())?.execute(&format!("ALTER SYSTEM SET {setting}"))?;
        }
        postgres.crash_and_restart()?;
        let session = cluster.session(1)?;
        session.execute(TABLES)?;
        for (name, plugin) in slots {
            session.execute(&format!("SELECT pg_create_logical_replication_slot('{name}', '{plugin}')"))?;
        }
        session.execute(&format!("INSERT INTO accounts SELECT n, n, 1000 FROM generate_series(1, {ACCOUNTS}) n"))?;
        session.execute("CREATE DATABASE returned")?;
        let mut circuit = Circuit { postgres, cluster, writers: [None, None, None], rate };
        circuit.keep_writing()?;
        session.execute("CREATE CHANGEFEED FOR TABLE accounts, transfers INTO 'file:bank'")?;
        let shape = &circuit.cluster.shape;
        let hosts: Vec<String> = shape.nodes().map(|node| shape.address(node, Port::Sql).to_string()).collect();
        subscribe(&circuit.postgres.url(), &format!("postgresql://root@{}/cairn", hosts.join(",")))?;
        subscribe(&circuit.returned_url(), &circuit.postgres.url())?;
        Ok(circuit)
    }

    /// Starts the writers that do not run, such as those whose node was down.
    pub fn keep_writing(&mut self) -> Result<()> {
        for (node, writer) in (1..=Node::MAX).zip(&mut self.writers) {
            if !writer.as_mut().map_or(Ok(false), Job::is_running)? {
                let flags =
                    format!("-n -c 2 -T 86400 -R {} -f - {}", self.rate.div_ceil(3), self.cluster.shape.url(node));
                *writer =
                    Some(Job::with_input(client("pgbench").args(flags.split(' ')), include_str!("transfer.sql"))?);
            }
        }
        Ok(())
    }

    /// Stops the writers, and compares the copies of the circuit.
    pub fn finish(&mut self, bed: &Bed) -> Result<()> {
        self.writers = [None, None, None];
        let name = format!("PostgreSQL {}", bed.postgres_version());
        self.compare(bed, &name, || copies::in_database(&self.postgres.url()))?;
        self.compare(bed, &format!("the subscriber of {name}"), || copies::in_database(&self.returned_url()))?;
        self.compare(bed, "the feed", || copies::in_feed(&bed.dir().join("external/bank")))?;
        let transfers: u64 = self.cluster.session(1)?.value("SELECT count(*) FROM transfers")?;
        bed.expect(transfers > 0, format_args!("transfers: {transfers}"));
        Ok(())
    }

    /// Waits until a copy equals the tables, and fails the scenario if it never does.
    pub fn compare(&self, bed: &Bed, name: &str, mut copy: impl FnMut() -> Result<Rows>) -> Result<()> {
        let mut count =
            || -> Result<u64> { Ok(copies::differences(&copy()?, &copies::in_database(&self.cluster.shape.url(1))?)) };
        let equal = wait::poll(CATCH_UP_SECONDS, || Ok(count().ok().filter(|count| *count == 0)))?;
        bed.none(format_args!("rows that differ in {name}"), equal.map_or_else(count, Ok)?);
        Ok(())
    }

    fn returned_url(&self) -> String {
        format!("postgresql://root@{}/returned", self.cluster.shape.address(1, Port::Sql))
    }
}

fn subscribe(subscriber: &str, publisher: &str) -> Result<()> {
    let session = Session::connect(subscriber)?;
    session.execute(TABLES)?;
    session.execute(&format!("CREATE SUBSCRIPTION bank CONNECTION '{publisher}' PUBLICATION bank"))?;
    let ready = "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate = 'r'";
    wait::until("the first copy", CATCH_UP_SECONDS, || Ok(session.value::<u32>(ready)? == 2))
}
