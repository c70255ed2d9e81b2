//! The limits on what the definitions of roles other than superusers make a node hold, beside the catalog itself.

use catalog::{Catalog, Descriptor, Mark};
use sqlstate::SqlResult;
use syntax::ast::Ddl;

use crate::Editor;
use crate::options::ttl::RowTtl;

/// Fails with 53200 if a node has no room for the statement's descriptors or jobs. Objects can always be dropped.
pub async fn check(editor: &Editor<'_>, statement: &Ddl) -> SqlResult<()> {
    if editor.changes().edited.is_empty() || editor.principal().is_superuser() {
        return Ok(());
    }
    let (before, after) = (editor.cx.catalog, &editor.catalog);
    if !matches!(statement, Ddl::Drop(_) | Ddl::DropRoutines(_)) && editor.effects.dropped.is_empty() {
        after.check_other_versions()?;
        let mut edited = editor.changes().edited.iter().filter_map(|id| after.get(id.0, id.1));
        if edited.any(|(_, descriptor)| !after.is_temporary(&descriptor)) {
            catalog::check_other_nodes(editor.cx.cluster.node_with_full_catalog()).await?;
        }
    }
    let edited_jobs = |catalog: &Catalog| -> usize {
        editor
            .changes()
            .edited
            .iter()
            .filter_map(|id| catalog.get(id.0, id.1))
            .map(|(_, it)| jobs_of(catalog, &it))
            .sum()
    };
    if edited_jobs(after) <= edited_jobs(before) {
        return Ok(());
    }
    catalog::check_job_count(after.marked(Mark::Jobs).map(|it| jobs_of(after, it)).sum())
}

/// The number of background jobs that maintain an object.
fn jobs_of(catalog: &Catalog, descriptor: &Descriptor) -> usize {
    match descriptor {
        Descriptor::Relation(table) if !catalog.is_temporary(descriptor) => {
            let vector_indexes = table.indexes.iter().filter(|index| index.method.is_vector()).count();
            let has_ttl = matches!(RowTtl::of(table), Ok(Some(_)));
            vector_indexes + usize::from(table.is_incremental()) + usize::from(has_ttl)
        }
        _ => 0,
    }
}
