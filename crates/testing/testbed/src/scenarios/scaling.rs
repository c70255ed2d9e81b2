//! Clusters that grow in nodes or in data while clients write.

use std::io::Write;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use workloads::Tally;

use super::bed::Bed;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::load::{Bank, CONFLICTS, Load};
use crate::system::wait;

/// A transaction of so many rows of 1 KiB holds 64 MiB.
const ROWS_PER_COPY: u64 = 1 << 16;

const RETRIES_MAX: u64 = 10;

/// With so few ranges, placement keeps the leaders beside the oracle.
const RANGES_LED_TOGETHER: u64 = 4;

/// For how long a balance must last.
const BALANCE_PERIOD: Duration = Duration::from_secs(5);

/// All clients use node 1, which attracts the leaders. So the replicas must be balanced under the load, and the
/// leaders after it.
pub fn grow(bed: &Bed) -> Result<()> {
    const RATE: u32 = 200;
    let mut cluster = bed.start_nodes(1)?;
    let (bank, mut tallies) = (Bank::create(&cluster, 1000, 50)?, Vec::new());
    for count in [3, 5, 3] {
        // With this many clients the rate does not depend on the latency.
        let load = bank.start(&cluster, &[1], 32, Some(RATE))?;
        wait::seconds(10.0)?;
        cluster.grow(count)?;
        for node in cluster.nodes().into_iter().rev().filter(|node| *node > count) {
            cluster.decommission(node.into())?;
            cluster.stop(&[node])?;
            bed.say(format_args!("decommissioned node {node}"));
        }
        let worst = lasting_imbalance(bed, &cluster, &["replicas"], 60)?;
        bed.bar("replicas under load, furthest from the mean", worst, 10.0, "%");
        tallies.push(finish(bed, load)?);
        expect_balance(bed, &cluster, 60)?;
    }
    bed.say(bank.audit(&cluster)?);
    let rate = expect_steady_writes(bed, &tallies);
    bed.bar(format_args!("short of {RATE} transfers a second"), (f64::from(RATE) - rate).max(0.0), 4.0, "/s");
    Ok(())
}

pub fn load(bed: &Bed, mib: u64) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    let (bank, session) = (Bank::create(&cluster, 100, 1)?, cluster.session(1)?);
    session.execute("CREATE TABLE big (id bigint PRIMARY KEY, what text)")?;
    let load = bank.start(&cluster, &[2], 1, Some(100))?;
    let (began, parts, mut retries) = (Instant::now(), mib / 64, 0);
    for part in 0..parts {
        let rows = random_rows(part)?;
        while let Err(error) = session.copy("COPY big FROM STDIN", rows.as_slice()) {
            if !error.to_string().contains("40001") || retries == RETRIES_MAX {
                return Err(error);
            }
            retries += 1;
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    bed.say(format_args!("{} MiB in {seconds:.1} s", parts * 64));
    bed.figure("time of the load", seconds, "s");
    wait::seconds(10.0)?;
    let ranges = "SELECT count(*) || ' ranges, the largest of ' || (max(size_bytes) >> 20) || ' MiB' FROM cairn.ranges";
    bed.say(session.value::<String>(ranges)?);
    expect_balance(bed, &cluster, 90)?;
    expect_steady_writes(bed, &[finish(bed, load)?]);
    bed.none("transactions that had to be retried", retries);
    bed.none("missing rows", session.value::<u64>("SELECT count(*) FROM big")?.abs_diff(parts * ROWS_PER_COPY));
    Ok(())
}

/// Rows in COPY's text format, which hardly compress.
fn random_rows(part: u64) -> Result<Vec<u8>> {
    let (mut rng, mut rows, mut text) = (SmallRng::seed_from_u64(part), Vec::new(), [0_u8; 1016]);
    for id in part * ROWS_PER_COPY..(part + 1) * ROWS_PER_COPY {
        rng.fill(&mut text[..]);
        write!(rows, "{id}\t")?;
        rows.extend(text.iter().map(|byte| b'a' + byte % 16));
        rows.push(b'\n');
    }
    Ok(rows)
}

/// Stops the clients, and fails unless the check of their work passes.
fn finish(bed: &Bed, load: Load) -> Result<Tally> {
    let report = load.finish()?;
    bed.say(&report);
    report.verdict?;
    Ok(report.tally)
}

/// Returns the transfers per second over all runs.
fn expect_steady_writes(bed: &Bed, runs: &[Tally]) -> f64 {
    bed.none("errors other than conflicts", runs.iter().map(|run| run.errors_except(CONFLICTS)).sum());
    bed.time_bar("worst write outage", runs.iter().map(|run| run.worst_outage).max().unwrap_or_default(), 1.0);
    let elapsed: Duration = runs.iter().map(|run| run.elapsed).sum();
    let rate = runs.iter().map(|run| run.acknowledged).sum::<u64>() as f64 / elapsed.as_secs_f64();
    bed.figure("transfers", rate, "/s");
    rate
}

/// Gives the cluster `timeout` seconds to spread its replicas and leaders.
pub fn expect_balance(bed: &Bed, cluster: &Cluster, timeout: u64) -> Result<()> {
    let spreads_leaders = cluster.session(1)?.value::<u64>("SELECT count(*) FROM cairn.ranges")? > RANGES_LED_TOGETHER;
    let columns: &[&str] = if spreads_leaders { &["replicas", "leaders"] } else { &["replicas"] };
    let worst = lasting_imbalance(bed, cluster, columns, timeout)?;
    bed.bar("replicas and leaders, furthest from the mean", worst, 10.0, "%");
    Ok(())
}

/// Waits until these columns of `cairn.nodes` stay balanced for a whole [`BALANCE_PERIOD`], or for `timeout` seconds. Returns the
/// worst imbalance of the last period. One sample proves nothing, because a replica that is moving counts on both nodes.
fn lasting_imbalance(bed: &Bed, cluster: &Cluster, columns: &[&str], timeout: u64) -> Result<f64> {
    let session = cluster.session(1)?;
    let counts = |of: &str| {
        session.column::<f64>(&format!("SELECT {of} FROM cairn.nodes WHERE state = 'live' ORDER BY node_id"))
    };
    let mut worst = 0.0_f64;
    wait::poll(timeout, || {
        let began = Instant::now();
        worst = 0.0;
        while began.elapsed() < BALANCE_PERIOD {
            for &column in columns {
                worst = worst.max(imbalance(&counts(column)?));
            }
            wait::seconds(0.25)?;
        }
        Ok((worst <= 5.0).then_some(()))
    })?;
    let (replicas, leaders) = (counts("replicas")?, counts("leaders")?);
    bed.say(format_args!("replicas {replicas:.0?}, leaders {leaders:.0?}"));
    Ok(worst)
}

/// The largest distance from the mean, in percent of it. Less than a whole range does not count.
fn imbalance(counts: &[f64]) -> f64 {
    let mean = counts.iter().sum::<f64>() / counts.len() as f64;
    let distances = counts.iter().map(|count| (count - mean).abs()).filter(|distance| *distance >= 1.0);
    distances.map(|distance| 100.0 * distance / mean).fold(0.0, f64::max)
}
