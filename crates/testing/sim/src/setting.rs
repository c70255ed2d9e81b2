//! The settings that a seed chooses for its whole run: the clocks, distances and processors of the machines, and the
//! nodes' knobs.

use std::time::Duration;

use env::Knobs;

use crate::workload::Kind;
use crate::{ClockFaults, Random, SimCluster};

const WRONG_CLOCK_MS: i64 = 30 * 24 * 3_600_000;

/// An upper bound of the difference between the rates of any two simulated clocks.
const DRIFT_PERMILLE: u32 = 11;

/// True if all clocks of the seed agree, so that timestamps must name the time of day.
pub fn has_exact_clocks(seed: u64) -> bool {
    seed % 11 < 2
}

/// In two of three other seeds, one wall clock is wrong by days.
pub fn draw_clocks(seed: u64, nodes: usize, random: &mut Random) -> Vec<ClockFaults> {
    if has_exact_clocks(seed) {
        return vec![ClockFaults::default(); nodes];
    }
    let mut clocks: Vec<ClockFaults> = (0..nodes).map(|_| draw_clock(random)).collect();
    // The wrong clock is not the founder's, which sets the cluster's time alone.
    if let Some(third) = clocks.get_mut(2) {
        third.wall_offset_ms += [0, WRONG_CLOCK_MS, -WRONG_CLOCK_MS][seed as usize / 2 % 3];
    }
    clocks
}

/// Of ten seeds, one has a node in another region, and one has all nodes apart. One machine in four is slow.
pub fn draw_machines(seed: u64, cluster: &SimCluster, random: &mut Random) {
    let remote = random.below(cluster.len() as u64) as usize;
    for node in 0..cluster.len() {
        let one_way_ms = match seed % 10 {
            5 if node == remote => Some(random.between(15, 40)),
            9 => Some(random.between(3, 12)),
            _ => None,
        };
        if let Some(one_way_ms) = one_way_ms {
            cluster.network().set_distance(cluster.address(node), Duration::from_millis(one_way_ms));
        }
        if random.chance(0.25) {
            cluster.set_step_time(node, Duration::from_micros(random.between(10, 150)));
        }
    }
}

/// Drift of up to half a percent, wall clocks up to a minute apart.
fn draw_clock(random: &mut Random) -> ClockFaults {
    ClockFaults {
        rate: 1.0 + (random.below(101) as f64 - 50.0) / 10_000.0,
        wall_offset_ms: random.between(0, 120_000) as i64 - 60_000,
    }
}

/// Chooses random knobs, so that rare sizes and timings become common.
pub fn draw_knobs(random: &mut Random) -> Knobs {
    let defaults = Knobs::default();
    let mut knobs = defaults.clone();
    if random.chance(0.5) {
        knobs.scan_page_rows = random.between(1, 5) as usize;
    }
    if random.chance(0.5) {
        knobs.timestamp_cache_spans = random.between(1, 8) as usize;
    }
    if random.chance(0.5) {
        // Logs are truncated early, so that a node that was down needs a snapshot.
        knobs.log_keep_bytes = random.between(0, 20_000);
        knobs.log_total_bytes = 20_000 + 4 * knobs.log_keep_bytes;
        knobs.flush_bytes = random.between(1_000, 50_000);
    }
    if random.chance(0.5) {
        knobs.txn_expiry = Duration::from_millis(random.between(800, 5_000));
        knobs.txn_heartbeat = knobs.txn_expiry / 4;
    }
    if random.chance(0.3) {
        knobs.repair_after = Duration::from_secs(random.between(6, 40));
    }
    if random.chance(0.4) {
        knobs.gc_ttl = Duration::from_millis(random.between(500, 10_000));
    }
    knobs.election_ticks = random.between(5, 12);
    knobs.sleep_ticks = random.between(0, 30);
    knobs.leader_lease = random.chance(0.8);
    if random.chance(0.7) {
        knobs.lease_spare_ticks = random.between(0, 2);
        knobs.clock_drift_permille = DRIFT_PERMILLE + random.between(0, 400) as u32 * random.below(2) as u32;
    }
    if random.chance(0.4) {
        // Ranges are split all the time, until each is a few rows.
        knobs.range_bytes_max.set(random.between(8_000, 80_000));
    }
    if random.chance(0.3) {
        knobs.range_load_max.set(random.between(20, 200));
        knobs.range_load_seconds = random.between(1, 5) as usize;
    }
    knobs.compare_every = Duration::from_millis(random.between(3_000, 60_000));
    // Either close to the writers or well behind them.
    knobs.follower_read_age = Duration::from_millis(random.between(0, 3_000));
    if random.chance(0.5) {
        knobs.snapshot_part_bytes = random.between(1_000, 20_000) as usize;
        knobs.snapshot_rate.set(random.between(100_000, 2_000_000));
    }
    if random.chance(0.1) {
        knobs.merge_after = Duration::from_millis(random.between(2_000, 6_000));
    }
    knobs.lock_part_bytes = random.between(0, 200) as usize;
    knobs.column_cache_bytes = [0, 4 << 10, 64 << 20][random.below(3) as usize];
    knobs.caches = env::CacheSwitches::for_memory(knobs.column_cache_bytes);
    knobs.column_file_bytes = [Some(0), Some(8 << 10), None, None][random.below(4) as usize];
    knobs.scan_tasks = random.between(1, 4) as usize;
    knobs.inline_sync_entries = [0, 16][random.below(2) as usize];
    knobs.raft_threads = [0, 1, 2, 3, 4, 4][random.below(6) as usize];
    knobs.turn_entries = [1, 1, 3, 32][random.below(4) as usize];
    knobs.slice_demand_min = [1, 1, knobs.slice_demand_min][random.below(3) as usize];
    if knobs.scan_tasks > 2 {
        // Nearly every string and array is stored outside its row.
        knobs.large_value_bytes = 4;
    }
    knobs
}

/// Moderates the knobs that would make workloads of many rows too slow.
pub fn fit_knobs(mut knobs: Knobs, kinds: &[Kind]) -> Knobs {
    if kinds.contains(&Kind::Bulk) {
        // Its megabytes would otherwise make thousands of ranges, which are still splitting when the run ends.
        knobs.range_bytes_max.set(knobs.range_bytes_max.get().max(1 << 20));
        // Its rows must stay wide enough to make sorted runs.
        knobs.large_value_bytes = Knobs::default().large_value_bytes;
        // At the lowest rates, one node would need minutes to send them.
        knobs.snapshot_rate.set(knobs.snapshot_rate.get().max(4 << 20));
    }
    if kinds.contains(&Kind::Reports) {
        // In pages of a few rows an audit takes thousands of round trips, and seldom ends between two faults. Beside pages of
        // the default size its blocks are too small for the column cache and its files.
        knobs.scan_page_rows = knobs.scan_page_rows.saturating_mul(32).min(256);
    }
    if kinds.contains(&Kind::Bulk) && (1..1 << 20).contains(&knobs.column_cache_bytes) {
        // Each page loads a whole leaf, which a tiny cache does not keep.
        knobs.scan_page_rows = knobs.scan_page_rows.max(32);
    }
    knobs
}
