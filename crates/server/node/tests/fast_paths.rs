//! Each fast path has a switch of its own, and changes no result. `sql-tests/fast-paths.sql` has the cases.

use std::time::Duration;

use env::{FastPath, Knobs};
use node::Node;
use tokio::time::sleep;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

use crate::regions;
use crate::sql_client::{connect_to, execute, run, start_cluster};

/// Some paths are taken only after several seconds of load.
const WARMING_ROUNDS_MAX: usize = 400;
const PAUSE: Duration = Duration::from_millis(50);

/// A cache is filled in one round, and used in the next.
const ROUNDS: usize = 3;

struct Case<'a> {
    path: FastPath,
    node: &'a Node,
    database: &'a str,
    messages: Vec<&'a str>,
}

impl Case<'_> {
    async fn check(&self) -> Result<(), Box<dyn std::error::Error>> {
        let client = self.connect("").await?;
        for _ in 0..WARMING_ROUNDS_MAX {
            if self.is_taken(&client).await {
                break;
            }
            self.round(&client).await?;
        }
        let (with, is_taken) = self.rounds("").await?;
        let (without, is_still_taken) = self.rounds(self.path.name()).await?;
        match (is_taken, is_still_taken) {
            (false, _) => Err("the case does not take the path".into()),
            (true, true) => Err("the path is taken although it is disabled".into()),
            (true, false) if with != without => Err(format!("{with:?} with the path, but {without:?} without").into()),
            (true, false) => Ok(()),
        }
    }

    /// The results of a new session, and whether it has taken the path.
    async fn rounds(&self, disabled: &str) -> Result<(Vec<String>, bool), Error> {
        let (client, mut results) = (self.connect(disabled).await?, Vec::new());
        for _ in 0..ROUNDS {
            results.extend(self.round(&client).await?);
        }
        Ok((results, self.is_taken(&client).await))
    }

    /// The values and row counts of the statements.
    async fn round(&self, client: &Client) -> Result<Vec<String>, Error> {
        let mut results = Vec::new();
        for text in &self.messages {
            if text.contains("$1") {
                results.push(client.query_one(*text, &[&7_i32]).await?.get::<_, i32>(0).to_string());
                continue;
            }
            for message in client.simple_query(text).await? {
                match message {
                    SimpleQueryMessage::Row(row) => {
                        results.extend((0..row.len()).map(|at| format!("{:?}", row.get(at))))
                    }
                    SimpleQueryMessage::CommandComplete(rows) => results.push(rows.to_string()),
                    _ => {}
                }
            }
        }
        sleep(PAUSE).await;
        Ok(results)
    }

    /// The uses of the path by the session's first statement do not count, because the path was still enabled.
    async fn connect(&self, disabled: &str) -> Result<Client, Error> {
        let client = connect_to(self.node, self.database).await;
        client
            .batch_execute(&format!("SET cairn.fast_paths = eager; SET cairn.disabled_fast_paths = '{disabled}'"))
            .await?;
        client.batch_execute(&format!("SELECT set_config('test.uses', uses::text, false) {}", self.own_row())).await?;
        Ok(client)
    }

    async fn is_taken(&self, client: &Client) -> bool {
        run(client, &format!("SELECT uses > current_setting('test.uses')::bigint {}", self.own_row())).await == "t"
    }

    fn own_row(&self) -> String {
        format!("FROM cairn.fast_paths WHERE name = '{}'", self.path.name())
    }
}

fn messages(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with("--")).collect()
}

fn option<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(prefix))
}

#[tokio::test(start_paused = true)]
async fn a_disabled_path_is_not_taken_and_changes_no_result() {
    let script = std::fs::read_to_string("../../../sql-tests/fast-paths.sql").unwrap();
    let mut parts = script.split("\n-- case: ");
    let (cluster, near, _far) = regions::start().await;
    let alone = start_cluster(1, Knobs::default()).await;
    let setup = parts.next().unwrap();
    execute(&near, &messages(setup)).await;
    let (mut tested, mut failures) = (Vec::new(), Vec::new());
    for part in parts {
        for row in near.query(option(setup, "-- leaders: ").unwrap(), &[]).await.unwrap() {
            execute(&near, &[row.get(0)]).await;
        }
        let (name, text) = part.split_once('\n').unwrap();
        let case = Case {
            path: FastPath::named(name).expect(name),
            node: match option(text, "-- node: ").unwrap_or("2") {
                "alone" => alone.node(0),
                id => cluster.node(id.parse::<usize>().unwrap() - 1),
            },
            database: option(text, "-- database: ").unwrap_or("cairn"),
            messages: messages(text),
        };
        failures.extend(case.check().await.err().map(|error| format!("{name}: {error:?}")));
        tested.push(case.path);
    }
    let untested = FastPath::ALL.iter().filter(|path| !tested.contains(path));
    failures.extend(untested.map(|path| format!("{}: there is no case", path.name())));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
