//! The scratch database in which scripts run.

use std::time::{SystemTime, UNIX_EPOCH};

use tokio_postgres::Config;

use crate::connection::{Connection, Error};
use crate::history::History;
use crate::model::Product;
use crate::schedule::{Scheduler, Session};
use crate::script::{Effect, Request, Script, Statement, Step};

const RESET: &str = "DROP SCHEMA IF EXISTS fuzz, moved, live, staged CASCADE; CREATE SCHEMA fuzz; CREATE SCHEMA moved";

pub struct Database {
    /// These connect to the database of the user's URLs, in which nothing is changed.
    gateways: Vec<Config>,
    name: String,
    /// Commands that configure each session.
    settings: String,
    pub product: Product,
}

impl Database {
    pub async fn create(urls: &[String], settings: &str) -> Result<Database, Error> {
        let gateways = urls.iter().map(|url| url.parse().map_err(|why| Error::new("parse a URL", why)));
        let gateways: Vec<Config> = gateways.collect::<Result<_, _>>()?;
        let first = Connection::open(gateways.first().ok_or_else(|| Error::new("connect", "no URL is given"))?).await?;
        let name = format!("racefuzz_{}", SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros());
        first.command(&format!("CREATE DATABASE {name}")).await?;
        let (product, tuning) = if first.command("SELECT version()").await?.concat().contains("Cairn") {
            (Product::Cairn, "")
        } else {
            (Product::Postgres, "SET deadlock_timeout = '20ms'; SET jit = off;")
        };
        Ok(Database {
            gateways,
            name,
            settings: format!("SET search_path = fuzz, moved; {tuning} {settings}"),
            product,
        })
    }

    pub async fn remove(self) -> Result<(), Error> {
        let connection = Connection::open(&self.gateways[0]).await?;
        connection.command(&format!("DROP DATABASE {} WITH (FORCE)", self.name)).await.map(drop)
    }

    /// Runs the script in empty schemas and on new connections, which are spread over the gateways.
    pub async fn run(&self, script: &Script) -> Result<History, Error> {
        let mut sessions = Vec::new();
        for (level, gateway) in script.levels.iter().zip(self.gateways.iter().cycle()) {
            let connection = Connection::open(gateway.clone().dbname(&self.name)).await?;
            connection.command(&format!("{}; {}", level.command(), self.settings)).await?;
            if sessions.is_empty() {
                connection.command(RESET).await?;
            }
            sessions.push(Session::new(connection).await?);
        }
        let mut scheduler = Scheduler::new(sessions, History::new(script.levels.clone()));
        let routines = script.steps.iter().filter_map(|step| match step {
            Step::Send { request: Request::Routine(routine), .. } => routine.definition(),
            _ => None,
        });
        for statement in script.setup.iter().cloned().chain(routines.map(|sql| Statement::new(sql, Effect::None))) {
            scheduler.control(statement).await;
        }
        scheduler.interleave(&script.steps).await;
        let check = (self.product == Product::Cairn).then(|| Statement::new("CHECK TABLE", Effect::Verify));
        for statement in check.into_iter().chain(script.audit.iter().cloned()) {
            scheduler.control(statement).await;
        }
        Ok(scheduler.finish().await)
    }
}
