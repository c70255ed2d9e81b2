//! Disks that fail a sync or corrupt a file. The node must stop with a message, or repair its replicas.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::bed::Bed;
use crate::cluster::{Cluster, Node};
use crate::error::{Context, Error, Result, ensure};
use crate::load::{Bank, checked};
use crate::system::job::{self, Job};
use crate::system::wait;

/// Make a node's first sync fail, then its second, and so on: it must stop, restart and catch up
#[derive(clap::Args)]
pub struct SyncsArguments {
    #[arg(long, default_value_t = 300)]
    rounds: u32,
    /// Round N fails sync number N times this
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    stride: u16,
}

pub fn syncs(bed: &Bed, &SyncsArguments { rounds, stride }: &SyncsArguments) -> Result<()> {
    const VICTIM: Node = 3;
    let library = bed.dir().join("failing_sync.so");
    let compiler =
        Job::with_input(job::command("cc -shared -fPIC -x c - -o").arg(&library), include_str!("failing_sync.c"));
    compiler.and_then(Job::finish).or_unsupported("cannot compile the library that fails syncs")?;
    let cluster = bed.start_nodes(3)?;
    let load = Bank::create(&cluster, 100, 1)?.start(&cluster, &[1], 2, Some(100))?;
    let mut before_ready = 0;
    for number in (1..=u64::from(rounds)).map(|round| round * u64::from(stride)) {
        cluster.stop(&[VICTIM])?;
        let log_start = cluster.log(VICTIM).len();
        cluster.launch(VICTIM, |command| {
            command.env("LD_PRELOAD", &library).env("FAILING_SYNC", number.to_string());
        })?;
        before_ready += u32::from(!cluster.starts(VICTIM)?);
        wait::until(format_args!("the node to stop at sync {number}"), 60, || Ok(!cluster.process(VICTIM).is_alive()))?;
        let log = cluster.log(VICTIM).split_off(log_start);
        ensure(
            log.contains(&format!("sync number {number} fails")),
            format_args!("the node ended early:{}", cluster.log_tail(VICTIM)),
        )?;
        bed.say(format_args!("sync {number}: {}", last_words(&cluster, VICTIM, &log)?));
        cluster.start(&[VICTIM])?;
        until_repaired_or_dead(&cluster, VICTIM)?;
        ensure(cluster.process(VICTIM).is_alive(), format_args!("the node ended again:{}", cluster.log_tail(VICTIM)))?;
    }
    bed.say(checked(load.finish()?)?);
    bed.say(format_args!("{rounds} failed syncs, {before_ready} of them before the node was ready: nothing was lost"));
    bed.figure("failed syncs without a loss", rounds.into(), "");
    Ok(())
}

/// The message with which a node has ended, in the given part of its log.
fn last_words<'l>(cluster: &Cluster, node: Node, log: &'l str) -> Result<&'l str> {
    let message = log.lines().find(|line| line.starts_with("cairn: "));
    message.ok_or_else(|| Error::Failed(format!("node {node} ended without a message:{}", cluster.log_tail(node))))
}

fn until_repaired_or_dead(cluster: &Cluster, node: Node) -> Result<()> {
    wait::until("the replicas to agree", 60, || Ok(!cluster.process(node).is_alive() || cluster.replicas_agree()?))
}

/// What a node can do about a damaged file.
const REACTIONS: [&str; 3] = ["the node stopped with a message", "a replica was rebuilt", "no live data was hit"];

pub fn flips(bed: &Bed, rounds: u32) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    let bank = Bank::create(&cluster, 1000, 1)?;
    cluster.session(1)?.execute("CREATE TABLE large (what text); INSERT INTO large VALUES ('')")?;
    let mut reactions: BTreeMap<&str, u32> = BTreeMap::new();
    for victim in [2, 3].into_iter().cycle().take(rounds as usize) {
        cluster.session(1)?.execute("UPDATE large SET what = repeat('x', 40000)")?;
        let (id, load) = (cluster.id_of(victim)?, bank.start(&cluster, &[1], 2, Some(100))?);
        wait::seconds(1.0)?;
        checked(load.finish()?)?;
        // A node that is killed needs its logs to restart.
        if bed.random(0..2) == 0 {
            cluster.stop(&[victim])?
        } else {
            cluster.kill(&[victim])?
        }
        let damage = corrupt_a_file(bed, &cluster.data_dir(victim))?;
        let reaction = restart_damaged(&cluster, &bank, victim, id)?;
        bed.say(format_args!("{damage}: {reaction}"));
        *reactions.entry(reaction).or_default() += 1;

        // The disk is replaced in any case. Otherwise the next round could damage a second replica of three.
        cluster.wipe(victim)?;
        cluster.start(&[victim])?;
        cluster.decommission(id)?;
        let voters: u32 = cluster.session(1)?.value("SELECT min(cardinality(voters)) FROM cairn.ranges")?;
        ensure(voters == 3, "the decommission ended before all ranges had three voters")?;
    }
    bed.say(bank.audit(&cluster)?);
    bed.say(format_args!("{rounds} rounds without a wrong result: {reactions:?}"));
    for reaction in REACTIONS {
        bed.figure(reaction, reactions.get(reaction).copied().unwrap_or(0).into(), "");
    }
    Ok(())
}

/// Starts a node and reads from it. Returns how it has reacted to the damage.
fn restart_damaged(cluster: &Cluster, bank: &Bank, node: Node, id: u64) -> Result<&'static str> {
    let log_start = cluster.log(node).len();
    cluster.launch(node, |_| {})?;
    if cluster.starts(node)? {
        // Wait until the node can lead, so that the results come from its damaged files.
        wait::seconds(1.5)?;
        cluster.try_anywhere(&format!("CALL cairn.move_leader(2, {id})"));
        bank.audit(cluster)?;
        until_repaired_or_dead(cluster, node)?;
    }
    let is_alive = cluster.process(node).is_alive();
    let log = cluster.log(node).split_off(log_start);
    let [stopped, rebuilt, unharmed] = REACTIONS;
    match is_alive {
        false => last_words(cluster, node, &log).map(|_| stopped),
        true if log.contains("quarantined a replica") => Ok(rebuilt),
        true => Ok(unharmed),
    }
}

/// Corrupts one file, and returns a description of the damage.
fn corrupt_a_file(bed: &Bed, data: &Path) -> Result<String> {
    let mut candidates = Vec::new();
    find_data_files(data, &mut candidates)?;
    let path =
        bed.pick(&mut candidates).ok_or_else(|| Error::Failed(format!("{} has no data file", data.display())))?;
    let (file, name) =
        (File::options().read(true).write(true).open(&path)?, path.strip_prefix(data).unwrap_or(&path).display());
    // A log segment is preallocated, and its unused end holds zeros.
    let used = std::fs::read(&path)?.iter().rposition(|byte| *byte != 0).map_or(1, |last| last as u64 + 1);
    if bed.random(0..4) == 0 {
        let length = used - bed.random(1..=used.min(1000));
        file.set_len(length)?;
        return Ok(format!("truncated {name} from {used} to {length} bytes"));
    }
    let (offset, mut byte) = (bed.random(0..used), [0]);
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ (1 << bed.random(0..8_u8))], offset)?;
    Ok(format!("flipped a bit of {name} at {offset}"))
}

fn find_data_files(dir: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in dir.read_dir()? {
        let entry = entry?;
        let (name, metadata) = (entry.file_name().to_string_lossy().into_owned(), entry.metadata()?);
        let holds_data =
            name.starts_with("MANIFEST") || [".sst", ".blob", ".log"].iter().any(|end| name.ends_with(end));
        if metadata.is_dir() {
            find_data_files(&entry.path(), found)?;
        } else if holds_data && metadata.len() > 0 {
            found.push(entry.path());
        }
    }
    Ok(())
}
