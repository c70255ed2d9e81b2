//! The publication, the slot and the subscription through which Cairn follows the source.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use postgres_protocol::escape::escape_literal;

use super::checks::{self, Check};
use super::fence::{Fence, describe_restored};
use super::record::{Record, SUBSCRIPTION, of_subscription};
use super::source::{RELATIONS, Source, Table};
use super::triggers;
use crate::peer::Peer;
use crate::transfer::counted;
use crate::verb::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The worker retries after every error. The command waits this long for one to clear.
const ERROR_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Replication<'a> {
    pub source: &'a Source,
    pub target: &'a Peer,
    /// Of the slot, the publication and the fence.
    name: String,
}

impl<'a> Replication<'a> {
    pub async fn find(source: &'a Source, target: &'a Peer) -> Result<Option<Replication<'a>>, Failure> {
        let name = target.value(&of_subscription("subpublications[1]")).await?;
        let is_own = name.starts_with(SUBSCRIPTION) && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        Ok(is_own.then_some(Replication { source, target, name }))
    }

    /// Creates the subscription within the transaction of the schema, and does not connect it yet.
    pub async fn define(target: &Peer, connection: &str) -> Result<(), Failure> {
        let (name, connection) = (format!("{SUBSCRIPTION}_{:08x}", rand::random::<u32>()), escape_literal(connection));
        let options = format!("connect = false, slot_name = '{name}'");
        target
            .run(&format!(
                "CREATE SUBSCRIPTION {SUBSCRIPTION} CONNECTION {connection} PUBLICATION {name} WITH ({options})"
            ))
            .await
    }

    pub fn fence(&self) -> Fence<'_> {
        Fence { source: &self.source.peer, name: &self.name }
    }

    /// True if a cut-over has let applications write to Cairn, and the user has not gone back to the source.
    pub async fn is_cut_over(&self, record: &Record) -> Result<bool, Failure> {
        Ok(record.is_cut_over && self.fence().is_closed().await?)
    }

    /// Fails for another database than the one that Cairn follows.
    pub async fn check_source(&self) -> Result<(), Failure> {
        let (source, name) = (&self.source.peer, &self.name);
        let has_slot = !source.value(&self.of_slot("slot_name")).await?.is_empty();
        if !has_slot && self.target.value(&of_subscription("subenabled")).await? == "t" {
            return Err(Failure::new(format!(
                "the source has no slot {name}, so it is not the one that Cairn follows"
            )));
        }
        Ok(())
    }

    /// The tables of the subscription, as SQL.
    pub async fn subscribed(&self) -> Result<BTreeSet<String>, Failure> {
        let members = format!("SELECT srrelid FROM pg_subscription_rel WHERE srsubid = ({})", of_subscription("oid"));
        let query = format!("SELECT sql_name FROM {RELATIONS} WHERE oid IN ({members})");
        Ok(self.target.column(&query).await?.into_iter().collect())
    }

    /// Does the steps that an earlier run has not done, and makes these the tables of the subscription.
    pub async fn start(&self, tables: &[&Table]) -> Result<(), Failure> {
        let (source, name) = (&self.source.peer, &self.name);
        self.publish(tables).await?;
        if source.value(&self.of_slot("slot_name")).await?.is_empty() {
            source.run(&format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')")).await?;
        }
        self.target.run(&format!("ALTER SUBSCRIPTION {SUBSCRIPTION} ENABLE")).await?;
        self.target.run(&format!("ALTER SUBSCRIPTION {SUBSCRIPTION} REFRESH PUBLICATION")).await
    }

    /// Returns when no more changes are applied.
    pub async fn stop(&self) -> Result<(), Failure> {
        self.target.run(&format!("ALTER SUBSCRIPTION {SUBSCRIPTION} DISABLE")).await?;
        self.wait(POLL_INTERVAL, async || Ok(self.source.peer.value(&self.of_slot("active")).await? != "t")).await
    }

    /// Makes these the tables of the publication. Each is added alone, so that no lock is held while another is awaited.
    async fn publish(&self, tables: &[&Table]) -> Result<(), Failure> {
        let (source, name) = (&self.source.peer, &self.name);
        let publication = format!("SELECT oid FROM pg_publication WHERE pubname = '{name}'");
        if source.value(&publication).await?.is_empty() {
            source.run(&format!("CREATE PUBLICATION {name}")).await?;
        }
        let members = format!("SELECT prrelid FROM pg_publication_rel WHERE prpubid = ({publication})");
        let members = source.column(&format!("SELECT sql_name FROM {RELATIONS} WHERE oid IN ({members})")).await?;
        let mut others = BTreeSet::from_iter(members);
        for Table { sql_name, obstacle, unfit_identity, .. } in tables {
            assert!(obstacle.is_none(), "publishing {sql_name} could make the source refuse writes");
            if unfit_identity.is_some() {
                self.source.set_identity(sql_name, "FULL").await?;
            }
            if !others.remove(sql_name) {
                source.run(&format!("ALTER PUBLICATION {name} ADD TABLE ONLY {sql_name}")).await?;
            }
        }
        for table in others {
            source.run(&format!("ALTER PUBLICATION {name} DROP TABLE ONLY {table}")).await?;
        }
        Ok(())
    }

    pub async fn wait_for_copy(&self) -> Result<(), Failure> {
        let states = format!("SELECT srsubstate FROM pg_subscription_rel WHERE srsubid = ({})", of_subscription("oid"));
        let style = ProgressStyle::with_template("{bar:40} {pos} of {len} tables copied, {elapsed}")?;
        let bar = ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear);
        let is_copied = async || {
            let states = self.target.column(&states).await?;
            bar.set_length(states.len() as u64);
            bar.set_position(states.iter().filter(|state| matches!(state.as_str(), "s" | "r")).count() as u64);
            Ok(Some(bar.position()) == bar.length())
        };
        self.wait(PROGRESS_INTERVAL, is_copied).await?;
        bar.finish_and_clear();
        println!("copied {}", counted(bar.position(), "table"));
        Ok(())
    }

    /// Waits until Cairn has applied all that the source has committed by now.
    pub async fn catch_up(&self) -> Result<(), Failure> {
        let query = self.of_slot(&format!("confirmed_flush_lsn >= '{}'", self.source.position().await?));
        self.wait(POLL_INTERVAL, async || Ok(self.source.peer.value(&query).await? == "t")).await
    }

    /// Like [`Replication::catch_up`], but returns the one of `tables` in which Cairn has the key of a new row already.
    pub async fn catch_up_or_find_duplicate<'t>(&self, tables: &[&'t Table]) -> Result<Option<&'t Table>, Failure> {
        let find_duplicate = async {
            loop {
                tokio::time::sleep(PROGRESS_INTERVAL).await;
                let problem = self.problem().await?;
                let is_named = |table: &&Table| problem.contains(&format!("target relation \"{}\"", table.name));
                if let Some(table) =
                    tables.iter().copied().find(is_named).filter(|_| problem.starts_with("duplicate key"))
                {
                    return Ok(Some(table));
                }
            }
        };
        tokio::select! {
            outcome = self.catch_up() => outcome.map(|()| None),
            found = find_duplicate => found,
        }
    }

    /// Catches up repeatedly, until that takes less than `lag`.
    pub async fn get_within(&self, lag: Duration) -> Result<(), Failure> {
        loop {
            let start = Instant::now();
            self.catch_up().await?;
            if start.elapsed() < lag {
                return Ok(());
            }
            eprintln!("note: Cairn was {:.1} s behind the source", start.elapsed().as_secs_f32());
        }
    }

    /// Why the subscription's job is not applying changes, or the empty string.
    async fn problem(&self) -> Result<String, Failure> {
        let job = format!(
            "SELECT coalesce(error, nullif(state, 'running')) FROM cairn.jobs WHERE kind = 'subscription'
             AND finished IS NULL AND description = '{SUBSCRIPTION} in database ' || current_database()"
        );
        self.target.value(&job).await
    }

    async fn wait(&self, interval: Duration, is_done: impl AsyncFn() -> Result<bool, Failure>) -> Result<(), Failure> {
        let (mut healthy_at, mut checked_at) = (Instant::now(), Instant::now());
        while !is_done().await? {
            tokio::time::sleep(interval).await;
            if checked_at.elapsed() < Duration::from_secs(1) {
                continue;
            }
            checked_at = Instant::now();
            match self.problem().await? {
                problem if problem.is_empty() => healthy_at = checked_at,
                problem if healthy_at.elapsed() > ERROR_TIMEOUT => {
                    let advice = "Remove the cause and run this command again, or use --cancel";
                    return Err(Failure::new(format!("the subscription is stuck: {problem}. {advice}")));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Refuses another database than the one that Cairn follows, because the slot on that one would be left behind.
    pub async fn cancel(&self, record: &Record) -> Result<(), Failure> {
        let name = &self.name;
        let traces = format!("{} UNION ALL SELECT 1 FROM pg_publication WHERE pubname = '{name}'", self.of_slot("1"));
        let is_enabled = self.target.value(&of_subscription("subenabled")).await? == "t";
        let is_followed = !self.source.peer.value(&traces).await?.is_empty();
        if is_enabled && !is_followed {
            return Err(Failure::new(format!(
                "the source has no slot or publication {name}, so it is not the one that Cairn follows. \
                 To cancel anyway, first run ALTER SUBSCRIPTION {SUBSCRIPTION} DISABLE"
            )));
        }
        // The source may also be read-only by its owner's choice, or because another migration has cut over.
        if is_followed && record.has_closed_source {
            self.source.peer.run(&self.fence().restore_statement(&record.earlier_read_only)).await?;
            println!("{}", describe_restored(&record.earlier_read_only).to_lowercase());
        }
        if let Some(limit) = record.earlier_connection_limit.as_deref().filter(|_| is_followed && !record.is_cut_over) {
            self.source.peer.run(&self.fence().limit_statement(limit)).await?;
        }
        if !self.is_cut_over(record).await?
            && let Err(Failure(why)) = self.fence().remove().await
        {
            println!("note: the source keeps triggers that {} removes: {why}", self.fence().drop_statement());
            self.source.peer.run("ROLLBACK").await?;
        }
        self.remove(record).await?;
        triggers::restore(&self.source.peer, self.target).await?;
        checks::restore(self.target, &Check::postponed(&self.source.peer, record).await?).await?;
        checks::validate(&self.source.peer, self.target).await
    }

    /// The slot is dropped from here, because the nodes may be unable to reach the source.
    pub async fn remove(&self, record: &Record) -> Result<(), Failure> {
        let (source, alter) = (&self.source.peer, format!("ALTER SUBSCRIPTION {SUBSCRIPTION}"));
        self.target.run(&format!("{alter} DISABLE; {alter} SET (slot_name = NONE)")).await?;
        self.wait(POLL_INTERVAL, async || Ok(source.value(&self.of_slot("active")).await? != "t")).await?;
        source.run(&self.of_slot("pg_drop_replication_slot(slot_name)")).await?;
        source.run(&format!("DROP PUBLICATION IF EXISTS {}", self.name)).await?;
        self.target.run(&format!("DROP SUBSCRIPTION {SUBSCRIPTION}")).await?;
        println!("removed the subscription, its slot and its publication");
        if let Err(Failure(why)) = self.source.restore_identities(&record.identities).await {
            println!("note: tables of the source keep REPLICA IDENTITY FULL: {why}");
            source.run("ROLLBACK").await?;
        }
        Ok(())
    }

    fn of_slot(&self, value: &str) -> String {
        format!(
            "SELECT {value} FROM pg_replication_slots WHERE slot_name = '{}' AND database = current_database()",
            self.name
        )
    }
}
