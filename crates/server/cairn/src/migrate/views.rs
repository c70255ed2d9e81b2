//! Refreshes the materialized views, whose rows are not replicated.
//!
//! A refresh runs as the view's owner. A superuser of the source is an ordinary role in Cairn, so it may lack privileges
//! there, or be subject to policies.

use super::peer::{APPLICATION_SETTINGS, Peer};
use super::report::Report;
use super::source::{RELATIONS, shared_relations};
use crate::verb::Failure;

const ADVICE: &str = "Give the view to a superuser in Cairn, with ALTER MATERIALIZED VIEW ... OWNER TO";

/// A materialized view that is populated on the source.
struct View {
    sql_name: String,
    /// Its owner is a superuser only on the source.
    has_demoted_owner: bool,
}

impl View {
    async fn list(source: &Peer, target: &Peer) -> Result<Vec<View>, Failure> {
        let of_superusers = format!(
            "SELECT sql_name FROM {RELATIONS} WHERE relkind = 'm' AND relowner IN (SELECT oid FROM pg_roles WHERE rolsuper)"
        );
        let (on_source, in_cairn) = (source.column(&of_superusers).await?, target.column(&of_superusers).await?);
        let view = |sql_name: String| View {
            has_demoted_owner: on_source.contains(&sql_name) && !in_cairn.contains(&sql_name),
            sql_name,
        };
        Ok(shared_relations(source, target, "relkind = 'm' AND relispopulated").await?.into_iter().map(view).collect())
    }

    /// The statements fail instead of leaving out the rows that policies hide only in Cairn.
    fn refresh(&self) -> String {
        let policies = if self.has_demoted_owner { "SET LOCAL row_security = off; " } else { "" };
        format!("{APPLICATION_SETTINGS}; {policies}REFRESH MATERIALIZED VIEW {}", self.sql_name)
    }

    fn describe_failure(&self, why: &str) -> String {
        let advice = if is_about_privileges(why) { format!(". {ADVICE}") } else { String::new() };
        format!("cannot refresh the materialized view {}: {why}{advice}", self.sql_name)
    }
}

/// Notes the views that their owners may not refresh in Cairn. Runs within the transaction that has copied the schema.
/// The tables are still empty, so other errors say nothing about the cut-over.
pub async fn inspect(source: &Peer, target: &Peer, report: &mut Report) -> Result<(), Failure> {
    let views = View::list(source, target).await?;
    target.run("SAVEPOINT refresh_views").await?;
    for view in views {
        if let Some(why) = target.attempt(&view.refresh()).await?.filter(|why| is_about_privileges(why)) {
            report.notes.push(format!("a cut-over would stop, because it {}", view.describe_failure(&why)));
        }
    }
    target.run("ROLLBACK TO refresh_views; RELEASE refresh_views").await
}

/// A view may read a later one through a function, so those that fail are tried again as long as others succeed.
/// All are emptied first, so that such a view fails instead of reading the rows of an earlier cut-over.
pub async fn refresh(source: &Peer, target: &Peer) -> Result<(), Failure> {
    let mut pending = View::list(source, target).await?;
    for view in &pending {
        let empty = format!("{APPLICATION_SETTINGS}; REFRESH MATERIALIZED VIEW {} WITH NO DATA", view.sql_name);
        target.run(&empty).await.map_err(|Failure(why)| Failure::new(view.describe_failure(&why)))?;
    }
    while !pending.is_empty() {
        let (count, mut failures) = (pending.len(), Vec::new());
        for view in std::mem::take(&mut pending) {
            if let Err(Failure(why)) = target.run(&view.refresh()).await {
                failures.push(view.describe_failure(&why));
                pending.push(view);
            }
        }
        if pending.len() == count {
            return Err(Failure::new(failures.join("; ")));
        }
    }
    Ok(())
}

fn is_about_privileges(message: &str) -> bool {
    message.contains("permission denied") || message.contains("row-level security")
}
