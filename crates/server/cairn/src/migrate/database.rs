//! Creates the database in Cairn, with the source's locale, if it does not exist.

use postgres_protocol::escape::escape_identifier;
use tokio_postgres::error::SqlState;

use super::locale::Locale;
use super::record::of_subscription;
use super::source::any_content;
use crate::connect::Config;
use crate::peer::Peer;
use crate::verb::Failure;

/// A database that this run has created.
pub struct NewDatabase {
    /// A connection to another database.
    maintenance: Peer,
    sql_name: String,
}

impl NewDatabase {
    /// Connects to the database of `config`, and creates it first if necessary.
    pub async fn connect(source: &Peer, config: &Config) -> Result<(Peer, Option<NewDatabase>), Failure> {
        let missing = format!("(SQLSTATE {})", SqlState::INVALID_CATALOG_NAME.code());
        match Peer::connect(config, "Cairn").await {
            Err(Failure(why)) if why.ends_with(&missing) => {}
            outcome => return outcome.map(|target| (target, None)),
        }
        let other = if config.database() == "postgres" { "template1" } else { "postgres" };
        let maintenance = Peer::connect(&config.switch_to(Some(other), None), "Cairn").await?;
        let (sql_name, options) = (escape_identifier(config.database()), Locale::of(source).await?.options());
        let created = maintenance.run(&format!("CREATE DATABASE {sql_name} TEMPLATE template0 {options}")).await;
        created.map_err(|Failure(why)| {
            Failure::new(format!("cannot create the database {sql_name} with {options}: {why}. Create it yourself"))
        })?;
        println!("created the database {sql_name} with {options}");
        Ok((Peer::connect(config, "Cairn").await?, Some(NewDatabase { maintenance, sql_name })))
    }

    /// Drops the database after a run that has copied nothing, unless something else has been put there meanwhile.
    pub async fn drop_if_empty(&self, target: &Peer) -> Result<(), Failure> {
        target.run("ROLLBACK").await?;
        if any_content(target).await?.is_none() && target.value(&of_subscription("oid")).await?.is_empty() {
            self.maintenance.run(&format!("DROP DATABASE {} WITH (FORCE)", self.sql_name)).await?;
            println!("dropped the empty database {} again", self.sql_name);
        }
        Ok(())
    }
}
