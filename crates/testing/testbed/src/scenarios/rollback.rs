//! An upgrade with the cluster version held, its reversal, and its completion, under the bank workload and schema changes.

use super::bed::Bed;
use super::restarts::restart_under_load;
use super::upgrade::{PreviousRelease, change_schemas, until_upgraded, versions};
use crate::cluster::{Cluster, Shape};
use crate::error::{Result, ensure};
use crate::load::{Bank, CONFLICTS};

/// Upgrade three nodes with the cluster version held, return to the previous release, and upgrade again
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub previous: PreviousRelease,
    /// Transfers per second
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Rows that each pass adds to a table with many types and indexes
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(1..))]
    rows: u32,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let (old, new) = (arguments.previous.binary()?, bed.shape(3).binary);
    let mut cluster = bed.start(Shape { binary: old.clone(), ..bed.shape(3) })?;
    let bank = Bank::create(&cluster, 1000, 4)?;
    let version = versions(&cluster)?[0];
    let plain = cluster.shape.flags.clone();
    let held = [plain.clone(), vec![format!("--cluster-version-max={version}")]].concat();

    let (mut errors, mut digests) = (0, Vec::new());
    for (pass, binary, flags) in [("held", &new, &held), ("back", &old, &plain), ("again", &new, &held)] {
        (cluster.shape.binary, cluster.shape.flags) = (binary.clone(), flags.clone());
        for node in cluster.nodes() {
            let afterwards = || change_schemas(&cluster, &format!("{pass}{node}"));
            errors +=
                restart_under_load(bed, &cluster, &bank, node, arguments.rate, afterwards)?.errors_except(CONFLICTS);
        }
        fill(&cluster, pass, arguments.rows)?;
        digests.push((pass, digest(&cluster, pass)?));
        for (table, expected) in &digests {
            ensure(
                digest(&cluster, table)? == *expected,
                format_args!("the table {table} differs in the pass {pass}"),
            )?;
        }
        cluster.session(1)?.execute("CHECK TABLE")?;
        ensure(versions(&cluster)? == [version; 3], format_args!("the cluster version rose in the pass {pass}"))?;
        bed.say(bank.audit(&cluster)?);
    }

    let next = version + 1;
    cluster.session(1)?.execute(&format!("ALTER SYSTEM SET cairn.cluster_version_max = {next}"))?;
    until_upgraded(&cluster)?;
    errors += restart_under_load(bed, &cluster, &bank, 1, arguments.rate, || Ok(()))?.errors_except(CONFLICTS);
    bed.say(bank.audit(&cluster)?);
    bed.claim(cluster.replicas_agree()?, "the replicas agree");
    bed.none("errors at the other gateways, other than conflicts", errors);
    Ok(())
}

/// Writes values and indexes whose formats depend on the cluster version.
fn fill(cluster: &Cluster, table: &str, rows: u32) -> Result<()> {
    let session = cluster.session(1)?;
    session.execute(&format!(
        "CREATE TABLE {table} (id int PRIMARY KEY, body text, doc jsonb, during int4range, span interval);
         CREATE INDEX ON {table} USING gin (doc);
         CREATE INDEX ON {table} USING gist (during)"
    ))?;
    session.execute(&format!(
        "INSERT INTO {table}
         SELECT g, repeat(md5(g::text), CASE g % 100 WHEN 1 THEN 2000 ELSE 1 END), jsonb_build_object('n', g),
                int4range(g, 2 * g), g * interval '1 hour'
         FROM generate_series(1, {rows}) g"
    ))?;
    session.execute(&format!("ANALYZE {table}"))
}

fn digest(cluster: &Cluster, table: &str) -> Result<String> {
    cluster.session(2)?.value(&format!("SELECT md5(string_agg(md5(t::text), '' ORDER BY id)) FROM {table} t"))
}
