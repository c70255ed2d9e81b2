//! Clusters that grow in nodes or in data while clients write.

use std::io::Write;
use std::time::Instant;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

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

pub fn grow(bed: &Bed) -> Result<()> {
    const RATE: u32 = 200;
    let mut cluster = bed.start_nodes(1)?;
    // With this many clients the rate does not depend on the latency.
    let load = Bank::create(&cluster, 1000, 50)?.start(&cluster, &[1], 32, Some(RATE))?;
    for count in [3, 5] {
        wait::seconds(10.0)?;
        cluster.grow(count)?;
        expect_balance(bed, &cluster, 60)?;
    }
    for node in [5, 4] {
        cluster.decommission(node.into())?;
        cluster.stop(&[node])?;
        bed.say(format_args!("decommissioned node {node}"));
    }
    wait::seconds(10.0)?;
    expect_balance(bed, &cluster, 60)?;
    let rate = expect_steady_writes(bed, load)?;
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
    expect_steady_writes(bed, load)?;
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

/// Returns the transfers per second.
fn expect_steady_writes(bed: &Bed, load: Load) -> Result<f64> {
    let report = load.finish()?;
    bed.say(&report);
    report.verdict?;
    bed.none("errors other than conflicts", report.tally.errors_except(CONFLICTS));
    bed.time_bar("worst write outage", report.tally.worst_outage, 1.0);
    bed.figure("transfers", report.tally.rate(), "/s");
    Ok(report.tally.rate())
}

/// Gives the cluster `timeout` seconds to spread its replicas and leaders.
pub fn expect_balance(bed: &Bed, cluster: &Cluster, timeout: u64) -> Result<()> {
    let session = cluster.session(1)?;
    let counts = |of: &str| {
        session.column::<f64>(&format!("SELECT {of} FROM cairn.nodes WHERE state = 'live' ORDER BY node_id"))
    };
    let spreads_leaders = session.value::<u64>("SELECT count(*) FROM cairn.ranges")? > RANGES_LED_TOGETHER;
    let worst = || -> Result<f64> {
        let of_leaders = if spreads_leaders { imbalance(&counts("leaders")?) } else { 0.0 };
        Ok(imbalance(&counts("replicas")?).max(of_leaders))
    };
    wait::poll(timeout, || Ok((worst()? <= 5.0).then_some(())))?;
    let (replicas, leaders) = (counts("replicas")?, counts("leaders")?);
    bed.say(format_args!("replicas {replicas:.0?}, leaders {leaders:.0?}"));
    bed.bar("replicas and leaders, furthest from the mean", worst()?, 10.0, "%");
    Ok(())
}

/// The largest distance from the mean, in percent of it. Less than a whole range does not count.
fn imbalance(counts: &[f64]) -> f64 {
    let mean = counts.iter().sum::<f64>() / counts.len() as f64;
    let distances = counts.iter().map(|count| (count - mean).abs()).filter(|distance| *distance >= 1.0);
    distances.map(|distance| 100.0 * distance / mean).fold(0.0, f64::max)
}
