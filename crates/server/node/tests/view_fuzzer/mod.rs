//! The fuzzer of incremental views: random views under random writes and schema changes, beside their jobs, in virtual time.
//!
//! Each view must equal its query at its timestamp. It must also get there without running its whole query, because that
//! would hide any error of a round. Odd seeds run in a branch. A failure prints the seed and its statements.

mod dashboards;
mod generate;

use std::time::Duration;

use env::Knobs;
use tokio_postgres::Client;

use self::generate::{Generator, SCHEMA};
use crate::piped_client::{connect, run, single_node};
use crate::sql_client::connect_to;

const VIEWS: usize = 6;
const COMPUTED: &str = "SELECT name, computed_as_of FROM cairn.incremental_views ORDER BY name";

#[tokio::test(start_paused = true)]
async fn a_few_seeds() {
    for seed in 0..3 {
        fuzz(seed, 20).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow; FIRST and SEEDS choose the seeds"]
async fn many_seeds() {
    let variable = |name: &str, default: u64| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let first = variable("FIRST", 0);
    for seed in first..first + variable("SEEDS", 300) {
        fuzz(seed, 50).await;
    }
}

struct Trial {
    seed: u64,
    client: Client,
    /// The name and the query of each view.
    views: Vec<(String, String)>,
    script: Vec<String>,
}

impl Drop for Trial {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("-- seed {}\n{};", self.seed, self.script.join(";\n"));
        }
    }
}

async fn fuzz(seed: u64, steps: usize) {
    let (cluster, mut generator) = (single_node(Knobs::default()).await, Generator::new(seed));
    let mut trial = Trial { seed, client: connect(&cluster, 1).await.remove(0), views: Vec::new(), script: Vec::new() };
    trial.execute(SCHEMA.to_owned()).await;
    if seed % 2 == 1 {
        for _ in 0..12 {
            trial.attempt(generator.write()).await;
        }
        trial.execute("CREATE DATABASE branch TEMPLATE cairn".to_owned()).await;
        trial.script.push(r"\connect branch".to_owned());
        trial.client = connect_to(cluster.node(0), "branch").await;
    }
    for number in 0..VIEWS {
        for _ in 0..4 {
            trial.attempt(generator.write()).await;
        }
        let (name, query) = (format!("v{number}"), generator.query(1 + number / 2));
        trial.execute(format!("CREATE MATERIALIZED VIEW {name} WITH (refresh = 'incremental') AS {query}")).await;
        // Only small views feed others, so that joins stay small.
        generator.views.extend((number < 2).then(|| name.clone()));
        trial.views.push((name, query));
    }
    let mut computed = run(&trial.client, COMPUTED).await;
    for _ in 0..steps {
        for _ in 0..=generator.below(4) {
            trial.attempt(generator.write()).await;
        }
        let view = format!("v{}", generator.below(VIEWS));
        match generator.below(5) {
            0 => {
                let (statement, may_recompute) = generator.schema_change(&view);
                trial.attempt(statement).await;
                if may_recompute {
                    trial.compare(false).await;
                    trial.refresh_all().await;
                    // A job may be about to do the same.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    trial.refresh_all().await;
                    computed = run(&trial.client, COMPUTED).await;
                }
            }
            1 => trial.refresh_all().await,
            2 if generator.below(3) == 0 => {
                trial.attempt(format!("BEGIN; {}; PREPARE TRANSACTION 'open'", generator.write())).await;
                trial.execute("ROLLBACK".to_owned()).await;
                trial.execute(format!("REFRESH MATERIALIZED VIEW {view}")).await;
                trial.attempt(format!("{} PREPARED 'open'", ["COMMIT", "ROLLBACK"][generator.below(2)])).await;
            }
            _ => tokio::time::sleep(Duration::from_millis(generator.below(500) as u64)).await,
        }
        trial.compare(true).await;
        assert_eq!(run(&trial.client, COMPUTED).await, computed, "a view was computed again without need");
    }
    trial.refresh_all().await;
    trial.execute("CHECK TABLE".to_owned()).await;
    drop(trial);
    cluster.shut_down().await;
}

impl Trial {
    async fn execute(&mut self, statement: String) {
        self.script.push(statement.clone());
        run(&self.client, &statement).await;
    }

    /// Runs a statement that may fail, though not with an internal error or a syntax error.
    async fn attempt(&mut self, statement: String) {
        self.script.push(statement.clone());
        if let Err(error) = self.client.batch_execute(&statement).await {
            let state = error.code().expect("the server has responded").code();
            assert!(!state.starts_with("XX") && state != "42601", "{error:?}");
        }
    }

    /// After REFRESH a view equals its query in the present. Later views go first, so they have to refresh their sources.
    async fn refresh_all(&mut self) {
        for (name, query) in self.views.clone().into_iter().rev() {
            self.execute(format!("REFRESH MATERIALIZED VIEW {name}")).await;
            assert_eq!(self.sorted(&format!("TABLE {name}")).await, self.sorted(&query).await, "{name} after REFRESH");
        }
    }

    async fn compare(&self, requires_timestamps: bool) {
        for (name, query) in &self.views {
            let both = format!("BEGIN READ ONLY; SELECT materialized_view_timestamp('{name}'); TABLE {name}; COMMIT");
            let mut rows = run(&self.client, &both).await;
            let at = rows.remove(0);
            if at != "NULL" || requires_timestamps {
                rows.sort();
                let expected = self.sorted(&format!("BEGIN AS OF SYSTEM TIME {at}; {query}; COMMIT")).await;
                assert_eq!(rows, expected, "{name} at {at}");
            }
        }
    }

    async fn sorted(&self, query: &str) -> Vec<String> {
        let mut rows = run(&self.client, query).await;
        rows.sort();
        rows
    }
}
