//! What statements cost in a primary region of three nodes, and at a fourth node in another region.

use std::time::{Duration, Instant};

use super::Bed;
use crate::cluster::{Cluster, Distance, Node, Session, Shape};
use crate::error::Result;
use crate::report::median;
use crate::system::wait;

const DISTANT: Node = 4;
const READ: &str = "SELECT n FROM t WHERE id = 1";
const UPDATE: &str = "UPDATE t SET n = n + 1 WHERE id = 2";
/// Each with the round trips that it takes from the other region.
const CASES: [(&str, &[&str], u32); 5] = [
    ("read with_max_staleness", &["SELECT n FROM t AS OF SYSTEM TIME with_max_staleness('10s') WHERE id = 1"], 0),
    ("read", &[READ], 1),
    ("UPDATE", &[UPDATE], 1),
    ("INSERT", &["INSERT INTO events VALUES (gen_random_uuid())"], 2),
    ("block of two UPDATEs", &["BEGIN", UPDATE, "UPDATE t SET n = n - 1 WHERE id = 3", "COMMIT"], 3),
];
/// From this round trip on, it outweighs the work of a statement so far that the bars apply.
const JUDGED_MS_MIN: u32 = 50;

/// Time statements inside and outside a primary region
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// The round-trip times between the regions
    #[arg(long, value_delimiter = ',', default_value = "1,30,80", value_name = "MS,…")]
    round_trips: Vec<u32>,
    /// Runs of each statement, of which the median counts
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let distance = Distance::default();
    let cluster = start(bed, &distance)?;
    let sessions = [("primary region", cluster.session(2)?, 0), ("other region", cluster.session(DISTANT)?, 1)];
    for &round_trip_ms in &arguments.round_trips {
        distance.set_round_trip(Duration::from_millis(round_trip_ms.into()));
        for (what, statements, round_trips) in CASES {
            for (region, session, crossings) in &sessions {
                let ms = time_ms(session, statements, arguments.runs)?;
                bed.record(format_args!("{what}, {region}"), &format!("{round_trip_ms} ms"), ms, "ms");
                let is_good = round_trip_ms < JUDGED_MS_MIN
                    || ms < f64::from(round_trips * crossings + 1) * f64::from(round_trip_ms);
                bed.expect(is_good, format_args!("at {round_trip_ms} ms, {what}, {region}: {ms:.1} ms"));
            }
        }
    }
    Ok(())
}

fn start(bed: &Bed, distance: &Distance) -> Result<Cluster> {
    let cluster = bed.create(Shape { port_step: 10, ..bed.shape(DISTANT) })?;
    for node in cluster.nodes() {
        let relay = distance.relay(&cluster, node, DISTANT)?.to_string();
        let locality = if node == DISTANT { "region=far" } else { "region=home" };
        cluster.launch(node, |command| {
            command.args(["--advertise-rpc", &relay, "--locality", locality]);
        })?;
        cluster.until_started(node)?;
    }
    let session = cluster.session(1)?;
    session.execute("ALTER SYSTEM SET cairn.primary_region = 'home'")?;
    session.execute("CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE events (id uuid PRIMARY KEY)")?;
    session.execute("INSERT INTO t SELECT generate_series(1, 3), 0")?;
    let misplaced = "SELECT 1 FROM cairn.ranges WHERE NOT (voters @> '{1,2,3}' AND cardinality(replicas) = 4)";
    wait::until("the replicas to be placed", 120, || Ok(session.rows(misplaced)?.is_empty()))?;
    // The last non-voter may still be receiving its snapshot.
    wait::seconds(2.0)?;
    Ok(cluster)
}

/// The first run is not counted.
fn time_ms(session: &Session, statements: &[&str], runs: u32) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..=runs {
        let began = Instant::now();
        statements.iter().try_for_each(|statement| session.execute(statement))?;
        times.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(median(&times[1..]))
}
