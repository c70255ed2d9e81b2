//! A table without a key, which a workload writes by every path: forwarded, speculative, in one message, in an optimistic block,
//! and from a function in a query of a global table. Only a hidden row id keeps its rows apart, so each has a [token](super::tokens).

use sql::SqlResult;

use super::errors::PermittedErrors;
use super::sql_client::{Parameter, SqlClient, reserve_raw_table_ids, run_once};
use super::tokens::Tokens;
use crate::gateway::Gateways;
use crate::{Random, World};

/// In all statements, `@` stands for the name of the workload, and `$1` for the token.
const SCHEMA: &str = "
    CREATE TABLE @_events (token bigint);
    CREATE TABLE @_rates (id int PRIMARY KEY) WITH (locality = 'global');
    INSERT INTO @_rates VALUES (1);
    CREATE FUNCTION @_log(token bigint) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO @_events VALUES (token); RETURN 1; END'";

const INSERT: &str = "INSERT INTO @_events VALUES ($1)";

/// Half of them are forwarded, because a collision of row ids takes two paths.
const STATEMENTS: [&str; 6] = [
    INSERT,
    INSERT,
    INSERT,
    "INSERT INTO @_events SELECT $1::bigint",
    "INSERT INTO @_events SELECT $1::bigint FROM @_rates",
    "SELECT @_log($1) FROM @_rates WHERE id = 1",
];

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Events {
    world: World,
    workload: &'static str,
    errors: PermittedErrors,
    pub tokens: Tokens,
}

impl Events {
    pub fn new(world: &World, workload: &'static str, errors: PermittedErrors) -> Events {
        let tokens = Tokens::new(world, errors, "cairn", &format!("SELECT token FROM {workload}_events"));
        Events { world: world.clone(), workload, errors, tokens }
    }

    pub async fn create(&self, gateways: &Gateways) -> bool {
        let schema = SCHEMA.replace('@', self.workload);
        reserve_raw_table_ids(gateways, 0).await.is_some()
            && run_once(&self.world, self.errors, gateways, 0, "cairn", &schema).await == Some(Ok(()))
    }

    /// Writes a few rows without a pause, each in a transaction of its own. After an error the session may be in a failed block.
    pub async fn write(&self, client: &mut SqlClient, random: &mut Random) -> SqlResult<()> {
        for _ in 0..random.between(2, 4) {
            let token = self.tokens.issue();
            let result = self.write_row(client, token, random).await;
            self.tokens.record(token, &result);
            result?;
        }
        Ok(())
    }

    async fn write_row(&self, client: &mut SqlClient, token: usize, random: &mut Random) -> SqlResult<()> {
        let statement = random.pick(&STATEMENTS).expect("there are statements").replace('@', self.workload);
        let parameters = [Parameter::Integer(token as i64)];
        let text = Parameter::substitute(&statement, &parameters);
        match random.below(10) {
            0 => {
                client.run("SET cairn.execution = 'optimistic'").await?;
                client.run("BEGIN").await?;
                client.run(&text).await?;
                client.run("COMMIT").await
            }
            1 | 2 => client.run(&format!("BEGIN; {text}; COMMIT")).await,
            3..6 => client.run(&text).await,
            _ => client.execute_prepared(&statement, &parameters).await.map(drop),
        }
    }
}
