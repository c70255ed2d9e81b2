//! What statements cost in a primary region of three nodes, and at a fourth node in another region.

use std::time::{Duration, Instant};

use super::Bed;
use crate::cluster::{Cluster, Distance, Node, Session, Shape};
use crate::error::Result;
use crate::report::{Role, median};
use crate::system::wait;

const DISTANT: Node = 4;
const SCHEMA: &str = "
    CREATE TABLE customer (id int PRIMARY KEY, email text UNIQUE, balance int);
    CREATE TABLE stock (item int PRIMARY KEY, count int);
    CREATE TABLE orders (id serial PRIMARY KEY, customer int REFERENCES customer, item int REFERENCES stock);
    CREATE INDEX ON orders (customer);
    CREATE TABLE price (item int PRIMARY KEY, cents int) WITH (locality = 'global');
    INSERT INTO customer SELECT n, 'c' || n, 0 FROM generate_series(1, 100) n;
    INSERT INTO stock SELECT generate_series(1, 100), 0;
    INSERT INTO price VALUES (1, 0);
    CREATE ROLE app;
    GRANT ALL ON ALL TABLES IN SCHEMA public TO app;
    GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO app";
const PURCHASE: &str = "SELECT balance FROM customer WHERE email = 'c1'; INSERT INTO orders (customer, item) VALUES (1, 2); \
    UPDATE stock SET count = count - 1 WHERE item = 2; UPDATE customer SET balance = balance + 5 WHERE id = 1";

/// The name and the messages of each case, with the round trips that it takes from the other region and from the primary one.
fn cases() -> Vec<(&'static str, Vec<&'static str>, [u32; 2])> {
    let one = |what, statement, round_trips| (what, vec![statement], round_trips);
    let block = ["BEGIN"].into_iter().chain(PURCHASE.split("; ")).chain(["COMMIT"]).collect();
    vec![
        one(
            "read with_max_staleness",
            "SELECT * FROM stock AS OF SYSTEM TIME with_max_staleness('10s') WHERE item = 1",
            [0, 0],
        ),
        one("read", "SELECT count FROM stock WHERE item = 1", [1, 0]),
        one("join", "SELECT count(*) FROM orders JOIN customer c ON c.id = customer WHERE email = 'c2'", [1, 0]),
        one("UPDATE", "UPDATE stock SET count = count + 1 WHERE item = 2", [1, 0]),
        one(
            "upsert",
            "INSERT INTO stock VALUES (3, 1) ON CONFLICT (item) DO UPDATE SET count = stock.count + 1",
            [1, 0],
        ),
        one("INSERT", "INSERT INTO orders (customer, item) VALUES (2, 3)", [1, 0]),
        one("four statements in one message", PURCHASE, [1, 0]),
        ("optimistic block of four statements", block, [1, 0]),
        one("read of a global table", "SELECT cents FROM price WHERE item = 1", [0, 0]),
        one("write of a global table", "UPDATE price SET cents = cents + 1 WHERE item = 1", [2, 1]),
    ]
}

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
    bed.record_role(Role::Ordinary);
    let distance = Distance::default();
    let cluster = start(bed, &distance)?;
    let sessions = [("primary region", cluster.session(2)?, 1), ("other region", cluster.session(DISTANT)?, 0)];
    for (_, session, _) in &sessions {
        session.execute("SET ROLE app; SET cairn.execution = 'optimistic'")?;
    }
    for &round_trip_ms in &arguments.round_trips {
        distance.set_round_trip(Duration::from_millis(round_trip_ms.into()));
        for (what, statements, round_trips) in cases() {
            for (region, session, side) in &sessions {
                let ms = time_ms(session, &statements, arguments.runs)?;
                bed.record(format_args!("{what}, {region}"), &format!("{round_trip_ms} ms"), ms, "ms");
                let is_good =
                    round_trip_ms < JUDGED_MS_MIN || ms < f64::from(round_trips[*side] + 1) * f64::from(round_trip_ms);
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
    session.execute(SCHEMA)?;
    let misplaced = "SELECT 1 FROM cairn.ranges WHERE NOT (voters @> '{1,2,3}' AND cardinality(replicas) = 4)";
    wait::until("the replicas to be placed", 120, || Ok(session.rows(misplaced)?.is_empty()))?;
    // The last non-voter may still be receiving its snapshot.
    wait::seconds(2.0)?;
    Ok(cluster)
}

/// The first run is not counted. In an optimistic block it may conflict with the last run of the other session.
fn time_ms(session: &Session, statements: &[&str], runs: u32) -> Result<f64> {
    let run = || statements.iter().try_for_each(|statement| session.execute(statement));
    run().or_else(|_| session.execute("ROLLBACK"))?;
    let mut times = Vec::new();
    for _ in 0..runs {
        let began = Instant::now();
        run()?;
        times.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(median(&times))
}
