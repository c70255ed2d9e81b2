//! Change streams with real consumers: under faults, and across an upgrade.

mod circuit;
mod copies;

use std::path::PathBuf;
use std::time::Instant;

use self::circuit::{ACCOUNTS, Circuit};
use super::bed::Bed;
use super::upgrade::{PREVIOUS_RELEASE, release_binary, until_upgraded};
use crate::cluster::Cluster;
use crate::error::Result;
use crate::load::client;
use crate::system::job::Job;
use crate::system::wait;

#[derive(clap::Args)]
#[group(skip)]
struct Setup {
    /// The directory of the programs of the PostgreSQL that subscribes and publishes
    #[arg(long, env = "PG18_BIN", value_name = "DIR")]
    postgres_bin: PathBuf,
    /// Transfers per second
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
}

/// Follow transfers and key swaps with pg-logical-replication, dlt and PostgreSQL, while they and the nodes are killed
#[derive(clap::Args)]
#[group(skip)]
pub struct ConsumersArguments {
    #[command(flatten)]
    setup: Setup,
    /// The directory of follow.js and load.py
    #[arg(long, default_value = "scripts/consumers", value_name = "DIR")]
    programs: PathBuf,
    #[arg(long, default_value_t = 120)]
    seconds: u64,
}

/// Upgrade three nodes one at a time, under the slots, the subscription and the feed that the previous release has created
#[derive(clap::Args)]
#[group(skip)]
pub struct UpgradeArguments {
    #[command(flatten)]
    setup: Setup,
    /// The binary of the previous release [default: build it from --commit, once]
    #[arg(long, env = "CAIRN_OLD", value_name = "FILE")]
    old: Option<PathBuf>,
    /// The commit of the previous release, in the repository of the current directory
    #[arg(long, default_value = PREVIOUS_RELEASE, conflicts_with = "old")]
    commit: String,
}

/// A program that keeps a copy of the bank in the file of its name, through the slot of its name.
struct Consumer {
    name: &'static str,
    interpreter: &'static str,
    program: PathBuf,
    job: Option<Job>,
    starts: u32,
}

impl Consumer {
    fn keep_running(&mut self, bed: &Bed, cluster: &Cluster) -> Result<()> {
        if let Some(job) = &mut self.job {
            if job.is_running()? {
                return Ok(());
            }
            std::fs::write(bed.dir().join(format!("{}-{}.log", self.name, self.starts)), job.output()?)?;
        }
        let mut command = client(self.interpreter);
        command
            .arg(&self.program)
            .arg(cluster.shape.url(bed.random(1..=3)))
            .arg(self.name)
            .arg(bed.dir().join(self.name));
        command.env("HOME", bed.dir()).env("DLT_DATA_DIR", bed.dir()).env("RUNTIME__DLTHUB_TELEMETRY", "false");
        (self.job, self.starts) = (Some(Job::start(&mut command)?), self.starts + 1);
        Ok(())
    }
}

pub fn consumers(bed: &Bed, ConsumersArguments { setup, programs, seconds }: &ConsumersArguments) -> Result<()> {
    let mut consumers =
        [("npm", "node", "follow.js"), ("dlt", "python3", "load.py")].map(|(name, interpreter, file)| Consumer {
            name,
            interpreter,
            program: programs.join(file),
            job: None,
            starts: 0,
        });
    let slots = consumers.each_ref().map(|consumer| (consumer.name, "pgoutput"));
    let mut circuit = Circuit::start(bed, bed.shape(3).binary, &setup.postgres_bin, setup.rate, &slots)?;
    let began = Instant::now();
    for turn in (0_usize..).take_while(|_| began.elapsed().as_secs() < *seconds) {
        circuit.keep_writing()?;
        consumers.iter_mut().try_for_each(|consumer| consumer.keep_running(bed, &circuit.cluster))?;
        bed.linger(1.0, 5.0)?;
        match turn % 5 {
            0 => {
                let split = format!("ALTER TABLE accounts SPLIT AT VALUES ({})", bed.random(1..=ACCOUNTS));
                bed.say(format_args!("{split}: {}", circuit.cluster.try_anywhere(&split).map_or("failed", |_| "done")));
            }
            1 => {
                let node = bed.random(1..=3);
                circuit.cluster.kill(&[node])?;
                bed.say(format_args!("killed node {node}"));
                bed.linger(0.0, 3.0)?;
                circuit.cluster.start(&[node])?;
            }
            2 => circuit.postgres.crash_and_restart()?,
            other => consumers[other - 3].job = None,
        }
    }
    circuit.finish(bed)?;
    for consumer in &mut consumers {
        let name = consumer.name;
        circuit.compare(bed, name, || {
            consumer.keep_running(bed, &circuit.cluster)?;
            copies::in_file(&bed.dir().join(name))
        })?;
        bed.say(format_args!("starts of {name}: {}", consumer.starts));
    }
    Ok(())
}

impl UpgradeArguments {
    pub fn old_binary(&self) -> Result<PathBuf> {
        release_binary(self.old.as_deref(), &self.commit)
    }
}

/// One slot is read at old and new nodes in turn. The other keeps its whole backlog until the end.
pub fn upgrade(bed: &Bed, arguments: &UpgradeArguments) -> Result<()> {
    let (setup, slots) = (&arguments.setup, [("polled", "test_decoding"), ("unread", "test_decoding")]);
    let mut circuit = Circuit::start(bed, arguments.old_binary()?, &setup.postgres_bin, setup.rate, &slots)?;
    let take = |slot: &str| {
        format!(
            r"SELECT substring(data, ':(\d+)') FROM pg_logical_slot_get_changes('{slot}', NULL, NULL)
              WHERE data LIKE 'table public.transfers: INSERT%'"
        )
    };
    let mut polled = Vec::<u64>::new();
    circuit.cluster.shape.binary = bed.shape(3).binary;
    for upgraded in circuit.cluster.nodes() {
        for node in circuit.cluster.nodes() {
            bed.linger(0.5, 2.0)?;
            polled.extend(circuit.cluster.session(node)?.column::<u64>(&take("polled"))?);
        }
        circuit.cluster.restart(&[upgraded])?;
        circuit.cluster.until_healthy(upgraded)?;
        circuit.keep_writing()?;
        bed.say(format_args!("upgraded node {upgraded}"));
    }
    let session = circuit.cluster.session(1)?;
    until_upgraded(&circuit.cluster)?;
    wait::seconds(5.0)?;
    circuit.finish(bed)?;
    let transfers: Vec<u64> = session.column("SELECT id FROM transfers ORDER BY id")?;
    for (slot, mut sent) in [("polled", polled), ("unread", Vec::new())] {
        sent.extend(session.column::<u64>(&take(slot))?);
        sent.sort_unstable();
        bed.claim(sent == transfers, &format!("the {slot} slot has sent each transfer once"));
    }
    Ok(())
}
