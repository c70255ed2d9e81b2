//! Refuses the reads of an old snapshot that [today's privileges](super::current_privileges) cannot decide.
//!
//! * A policy, a view or a SECURITY DEFINER routine may look the role up in a table of members. AS OF SYSTEM TIME it would find the
//!   members of that time, so the removal of one could be bypassed.
//! * A role may have joined a group after data was removed. The group's grants must not open that data to it.

use std::collections::BTreeSet;

use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::{Catalog, NameMatch, Principal, Requirement, SearchPath};
use crate::descriptor::*;

impl Catalog {
    /// Fails with 42501 if a statement with these requirements may not run AS OF SYSTEM TIME, because the contents of other rows
    /// decide which rows it sees. `caller` is the current role outside all SECURITY DEFINER routines.
    pub fn authorize_past(&self, path: &SearchPath, caller: Oid, requirements: &[Requirement]) -> SqlResult<()> {
        let Some(current) = path.role else { return Ok(()) };
        self.authorize_borrowed_rights(&self.principal(path.database, caller), current, requirements)?;
        for requirement in requirements {
            let Securable::Relation(oid) = requirement.object else { continue };
            let Some(table) = self.table(oid).filter(|it| self.has_row_security(it) || it.is_security_barrier()) else {
                continue;
            };
            let principal = self.principal(path.database, requirement.role.unwrap_or(current));
            let versions = principal.restricting_versions(table).into_iter().flatten();
            let policies = versions.flat_map(|version| principal.policies(version, PolicyCommand::Select));
            let guard =
                table.query().filter(|_| table.is_security_barrier() && !principal.has_privileges_of(table.owner));
            // A view reads one table for its own rows.
            if policies.filter_map(|policy| policy.using.as_ref()).any(|condition| self.consults_rows(condition, 0))
                || guard.is_some_and(|query| self.consults_rows(query, 1))
            {
                return Err(decided_by_rows(&principal, oid));
            }
        }
        Ok(())
    }

    /// Checks the tables that `caller` reads with the rights of a routine's or a view's owner, and could not read whole by itself.
    fn authorize_borrowed_rights(
        &self,
        caller: &Principal<'_>,
        current: Oid,
        requirements: &[Requirement],
    ) -> SqlResult<()> {
        let (mut borrowed, mut views) = (BTreeSet::new(), Vec::<&StoredQuery>::new());
        let mut hidden = None;
        for requirement in requirements {
            let Securable::Relation(oid) = requirement.object else { continue };
            let Some(relation) = self.table(oid) else { continue };
            if let (RelationKind::View { .. }, Some(query)) = (&relation.kind, relation.query()) {
                views.push(query);
            } else if requirement.role.unwrap_or(current) != caller.role {
                borrowed.insert(oid);
                let is_restricted = caller.restricting_versions(relation).into_iter().flatten().next().is_some();
                if is_restricted || requirement.check_privileges(caller).is_err() {
                    hidden = Some(oid);
                }
            }
        }
        let depends_on_caller =
            |view: &&StoredQuery| syntax::names_the_caller(&view.text) || !self.routines_used_by(view).is_empty();
        let joins_members = borrowed.len() > 1 && views.iter().any(depends_on_caller);
        let calls_reader = views.iter().any(|view| self.consults_rows(view, usize::MAX));
        match hidden {
            Some(table) if current != caller.role || joins_members || calls_reader => {
                Err(decided_by_rows(caller, table))
            }
            _ => Ok(()),
        }
    }

    /// True if the text names more relations than `allowed`, or calls a routine that may read one.
    fn consults_rows(&self, query: &StoredQuery, allowed: usize) -> bool {
        let (mut pending, mut seen) = (self.routines_used_by(query), BTreeSet::new());
        while let Some(routine) = pending.pop() {
            if !seen.insert(routine.oid) {
                continue;
            }
            let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
            if !syntax::names_no_table(&routine.source) || statements.clone().any(|it| named_relations(it) > 0) {
                return true;
            }
            pending.extend(statements.flat_map(|statement| self.routines_used_by(statement)));
            for name in syntax::names(&routine.source) {
                pending.extend(
                    self.routines_by_name(routine.database, NameMatch::Exact(&name)).into_iter().map(|it| &**it),
                );
            }
        }
        named_relations(query) > allowed
    }

    fn routines_used_by(&self, query: &StoredQuery) -> Vec<&RoutineDescriptor> {
        let routine = |object: &ObjectId| match *object {
            ObjectId::Routine(oid) => self.routine(oid),
            ObjectId::Operator(oid) => self.routine(self.operator(oid)?.function),
            _ => None,
        };
        query.depends_on.iter().filter_map(routine).map(|it| &**it).collect()
    }
}

fn decided_by_rows(principal: &Principal<'_>, relation: Oid) -> SqlError {
    principal
        .denied(&Securable::Relation(relation))
        .with_detail(
            "The contents of a table decide which of its rows the role may see, and those may have changed since.",
        )
        .with_hint("Read it without AS OF SYSTEM TIME, or with with_max_staleness().")
}

/// The relations in its FROM clauses. The table of a policy is not among them.
fn named_relations(query: &StoredQuery) -> usize {
    let written = query.references.iter().filter(|it| it.at != StoredQuery::POLICY_TABLE_POSITION);
    written.filter(|it| matches!(it.target, Referent::Relation(_))).count()
}

impl Principal<'_> {
    /// Fails with 42501 if the snapshot has data of the relation that has since been removed, and the role would not have seen it
    /// with the memberships and attributes that it had then. `check` tests the privileges.
    pub(super) fn require_as_it_was(
        &self,
        relation: Oid,
        check: impl Fn(&Principal<'_>) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let later = &self.catalog.later;
        let Some(then) =
            later.earlier_roles.as_ref().filter(|_| later.is_historic || later.lost_data.contains(&relation))
        else {
            return Ok(());
        };
        let (Some(table), false) = (self.catalog.table(relation), self.is_superuser()) else { return Ok(()) };
        let earlier = then.principal(self.database, self.role).applied_to(self.catalog);
        check(&earlier)?;
        let permissive = |principal: &Principal<'_>, version: &TableDescriptor| -> BTreeSet<Oid> {
            principal
                .policies(version, PolicyCommand::Select)
                .iter()
                .filter(|it| it.permissive)
                .map(|it| it.oid)
                .collect()
        };
        let mut versions = earlier.restricting_versions(table).into_iter().zip(self.restricting_versions(table));
        let sees_more = versions.any(|pair| match pair {
            (Some(version), Some(_)) => !permissive(self, version).is_subset(&permissive(&earlier, version)),
            (was_restricted, _) => was_restricted.is_some(),
        });
        if sees_more { Err(self.denied(&Securable::Relation(relation))) } else { Ok(()) }
    }
}
