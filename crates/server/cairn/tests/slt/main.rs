//! Makes tests of the scripts in `sql-tests/slt`.
//!
//! `slt::NAME` runs `NAME.slt` on Cairn in two [configurations](configuration). Its nodes are its own, so no script sees the
//! roles, settings or caches that another one has left.
//!
//! The other tests are ignored except in `make test-long`. Each configuration has a group, such as `far::NAME`.
//! `postgres_15::NAME` runs it on PostgreSQL 15, which checks the expected results themselves, and skips the records that are
//! marked `onlyif cairn`. The first line of a script can change its reference:
//!
//! ```text
//! # reference: PostgreSQL 18      the test is postgres_18::NAME instead
//! # reference: none               the whole script is about a feature of Cairn's own
//! ```
#![expect(clippy::disallowed_methods, reason = "a test is its own host")]

mod configuration;
mod runner;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use futures::future::join_all;
use libtest_mimic::{Arguments, Failed, Trial};
use scratch_postgres::Postgres;

use configuration::{CLUSTERS, Configuration, DEFAULTS, SINGLE_NODES, TENANTS};
use runner::Target;

/// Ends each script on Cairn, on a new connection: whatever the script did, rows, indexes and constraints must agree.
const CHECK_TABLES: &str = "connection epilogue\nstatement ok\nCHECK TABLE\n";

const POSTGRES_SETTINGS: [&str; 6] = [
    "timezone=UTC",
    "wal_level=logical",
    "max_prepared_transactions=10",
    "shared_preload_libraries=pg_stat_statements",
    // A background ANALYZE would change statistics and plans at random moments.
    "autovacuum=off",
    "jit=off",
];

const DROP_ROLES: &str = "DO $$ DECLARE role regrole; BEGIN
    FOR role IN SELECT oid FROM pg_roles WHERE rolname <> 'root' AND rolname !~ '^pg_' LOOP
        EXECUTE format('DROP OWNED BY %s; DROP ROLE %1$s', role);
    END LOOP;
END $$";

const FAILURES_SHOWN: usize = 20;

fn main() -> ExitCode {
    // Creating a PostgreSQL cluster takes much longer than most scripts, so they take turns on one.
    let postgres = Arc::new(Mutex::new(None));
    let mut tests = Vec::new();
    for script in scripts() {
        let name = script.file_stem().and_then(|stem| stem.to_str()).expect("names are text").to_owned();
        if let Some(version) = reference_of(&script) {
            let (postgres, script) = (postgres.clone(), script.clone());
            let test = move || run_on_postgres(&postgres, version, &script);
            tests.push(Trial::test(format!("postgres_{version}::{name}"), test).with_ignored_flag(true));
        }
        let on_cairn = |group: &str, configurations: Vec<&'static Configuration>| {
            let script = script.clone();
            Trial::test(format!("{group}::{name}"), move || run_on_cairn(&script, &configurations))
        };
        tests.push(on_cairn("slt", rotation(&name)));
        let tenants = Some(&TENANTS).filter(|_| reference_of(&script).is_some() && has_foreign_keys(&script));
        for configuration in SINGLE_NODES.iter().chain(&CLUSTERS).chain([&DEFAULTS]).chain(tenants) {
            tests.push(on_cairn(configuration.name, vec![configuration]).with_ignored_flag(true));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

fn scripts() -> Vec<PathBuf> {
    let folder = std::fs::read_dir("../../../sql-tests/slt").expect("tests run in the folder of their crate");
    let mut scripts: Vec<_> = folder.map(|entry| entry.expect("the folder can be read").path()).collect();
    scripts.retain(|path| path.extension().is_some_and(|extension| extension == "slt"));
    scripts.sort();
    assert!(!scripts.is_empty());
    scripts
}

/// The major version of PostgreSQL whose results the script expects.
fn reference_of(script: &Path) -> Option<u32> {
    let text = std::fs::read_to_string(script).expect("a script can be read");
    match text.lines().next().and_then(|line| line.strip_prefix("# reference: ")) {
        None => Some(15),
        Some("PostgreSQL 18") => Some(18),
        Some("none") => None,
        Some(other) => panic!("{}: the reference is `PostgreSQL 18` or `none`, not `{other}`", script.display()),
    }
}

fn has_foreign_keys(script: &Path) -> bool {
    std::fs::read_to_string(script).expect("a script can be read").to_uppercase().contains("REFERENCES")
}

/// A single node and a cluster. They depend on the script's name alone, so that all configurations take turns and each run is alike.
fn rotation(name: &str) -> Vec<&'static Configuration> {
    let turn: usize = name.bytes().map(usize::from).sum();
    vec![&SINGLE_NODES[turn % SINGLE_NODES.len()], &CLUSTERS[turn % CLUSTERS.len()]]
}

/// The configurations run concurrently, so that their sleeps and timeouts overlap.
fn run_on_cairn(script: &Path, configurations: &[&Configuration]) -> Result<(), Failed> {
    let runs = configurations.iter().map(|configuration| async move {
        let failure = run_on_new_cluster(script, configuration).await.err()?;
        Some(format!("In the configuration `{}`:\n{failure}", configuration.name))
    });
    let failures: Vec<_> = block_on(join_all(runs)).into_iter().flatten().collect();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n\n").into()) }
}

async fn run_on_new_cluster(script: &Path, configuration: &Configuration) -> Result<(), Box<dyn Error>> {
    let cluster = configuration.start().await?;
    let labels = &["cairn", configuration.topology()];
    let declares_tenants = configuration.name == TENANTS.name;
    let target =
        Target { labels, fast_paths: Some(configuration.fast_paths), declares_tenants, epilogue: CHECK_TABLES };
    let outcome = check(cluster.url(), script, &target).await;
    cluster.stop().await?;
    Ok(outcome?)
}

fn run_on_postgres(shared: &Mutex<Option<Postgres>>, version: u32, script: &Path) -> Result<(), Failed> {
    let mut shared = shared.lock()?;
    // Only a script that passes hands its server on.
    let postgres = shared.take().unwrap_or_else(|| Postgres::start(&POSTGRES_SETTINGS));
    block_on(async {
        let admin = runner::connect(&postgres.url).await?;
        let actual: i32 =
            admin.query_one("SELECT current_setting('server_version_num')::int / 10000", &[]).await?.get(0);
        if actual.cast_unsigned() != version {
            return Err(
                format!("CAIRN_POSTGRES_BIN must name the programs of PostgreSQL {version}, not {actual}").into()
            );
        }
        check(&postgres.url, script, &Target { labels: &["postgres"], ..Target::default() }).await?;
        admin.batch_execute(DROP_ROLES).await.map_err(Failed::from)
    })?;
    *shared = Some(postgres);
    Ok(())
}

async fn check(url: &str, script: &Path, target: &Target<'_>) -> Result<(), String> {
    let count = runner::run_file(url, script, target, FAILURES_SHOWN).await?;
    if count.failed > 0 {
        let records = count.passed + count.failed;
        return Err(format!("{}\n\n{} of {records} records failed", count.failures.join("\n\n"), count.failed));
    }
    Ok(())
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts").block_on(work)
}
