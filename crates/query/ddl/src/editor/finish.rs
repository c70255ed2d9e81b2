//! Ends a statement: runs the checks that need all its changes, writes them, and tells the caller what remains to do.

use std::sync::Arc;

use catalog::Descriptor;
use catalog_store::schema_diff;
use sqlstate::SqlResult;

use super::effects::Effects;
use super::{Editor, dropped_columns, nested, phases, residency, temporary};
use crate::DdlOutcome;

pub async fn finish(mut editor: Editor<'_>, tag: String) -> SqlResult<DdlOutcome> {
    Box::pin(check_literals(&editor)).await?;
    nested::adopt_changes(&mut editor)?;
    Box::pin(nested::check_writes(&editor)).await?;
    dropped_columns::check(editor.changes())?;
    residency::check_views(&editor)?;
    Box::pin(residency::rewrite_statistics(&mut editor)).await?;
    editor.flush().await?;
    temporary::check_other_sessions(editor.changes()).await?;
    Box::pin(phases::write_change_notes(editor.changes())).await?;
    let (mut locks, mut replaces_definitions) = (Vec::new(), false);
    for old in editor.changes().replaced() {
        if let Descriptor::Relation(old) = old {
            locks.extend(schema_diff::locks_for_change(&old, &editor.catalog));
        } else {
            replaces_definitions = true;
        }
    }
    let Effects { after_commit, unfinished, truncated, report, .. } = editor.effects;
    let catalog = Arc::new(editor.catalog);
    Ok(DdlOutcome { tag, catalog, after_commit, unfinished, truncated, report, locks, replaces_definitions })
}

/// Runs the checks of the domains in literals that binding has left, because they call a routine.
async fn check_literals(editor: &Editor<'_>) -> SqlResult<()> {
    let checks = std::mem::take(&mut *editor.literal_checks.lock());
    if checks.is_empty() {
        return Ok(());
    }
    editor.executor().run_postponed(checks).await
}
