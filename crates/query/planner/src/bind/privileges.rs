//! Collects the privileges that a statement needs. The caller checks them.
//!
//! As in PostgreSQL, each mention of a relation has requirements of its own. The relations in a view are checked for the
//! view's owner, and those in a row-security policy for the role to which the policy applies.

use std::collections::BTreeSet;

use catalog::{ColumnId, Privileges, RequiredColumns, Requirement, SystemColumn, Table, TableDescriptor};
use types::{FunctionId, Oid};

use super::Binder;
use super::scope::{Column, Scope};

#[derive(Default)]
pub(super) struct Needs {
    relations: Vec<RelationNeeds>,
    /// The ids of the CTEs whose text encloses the current position.
    pub enclosing_ctes: Vec<usize>,
    /// Each reference to a CTE, with the CTEs that enclose it.
    cte_references: Vec<(usize, Vec<usize>)>,
    /// The functions, aggregates and procedures that are called.
    pub routines: BTreeSet<Oid>,
    /// The support functions of the aggregates that are called, each with the aggregate's owner.
    pub support_functions: BTreeSet<(Oid, Oid)>,
}

/// Identifies one mention of a relation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mention(usize);

struct RelationNeeds {
    table: Table,
    /// `None` is the current role.
    role: Option<Oid>,
    privileges: Privileges,
    /// The attribute numbers of the columns that are used, each with the privilege that the use needs.
    columns: BTreeSet<(Privileges, i16)>,
    enclosing_ctes: Vec<usize>,
}

impl Needs {
    pub fn mention(&mut self, table: &Table, role: Option<Oid>, privileges: Privileges) -> Mention {
        let (table, enclosing_ctes) = (table.clone(), self.enclosing_ctes.clone());
        self.relations.push(RelationNeeds { table, role, privileges, columns: BTreeSet::new(), enclosing_ctes });
        Mention(self.relations.len() - 1)
    }

    pub fn refer_to_cte(&mut self, id: usize) {
        self.cte_references.push((id, self.enclosing_ctes.clone()));
    }

    pub fn is_cte_read(&self, id: usize) -> bool {
        self.cte_references.iter().any(|(referenced, _)| *referenced == id)
    }

    /// Forgets the relations and CTEs that a CTE mentions. The caller must leave that CTE out of the plan.
    pub fn forget_cte(&mut self, id: usize) {
        self.cte_references.retain(|(_, enclosing)| !enclosing.contains(&id));
        for relation in self.relations.iter_mut().filter(|relation| relation.enclosing_ctes.contains(&id)) {
            relation.privileges = Privileges::NONE;
        }
    }

    /// Adds the needs of an inlined function.
    pub fn append(&mut self, mut other: Needs) {
        other.relations.iter_mut().for_each(|relation| relation.enclosing_ctes.clone_from(&self.enclosing_ctes));
        self.relations.append(&mut other.relations);
        self.routines.append(&mut other.routines);
        self.support_functions.append(&mut other.support_functions);
    }

    pub fn role(&self, mention: Mention) -> Option<Oid> {
        self.relations[mention.0].role
    }

    pub fn add(&mut self, mention: Mention, privileges: Privileges) {
        self.relations[mention.0].privileges |= privileges;
    }

    pub fn add_column(&mut self, mention: Mention, privilege: Privileges, attnum: i16) {
        self.add(mention, privilege);
        self.relations[mention.0].columns.insert((privilege, attnum));
    }

    pub fn is_read(&self, mention: Mention) -> bool {
        self.relations[mention.0].privileges.intersects(Privileges::SELECT)
    }

    pub fn forget_reads(&mut self, mention: Mention) {
        let relation = &mut self.relations[mention.0];
        relation.privileges = relation.privileges & (Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE);
    }

    /// In the order of the mentions, without duplicates.
    pub fn requirements(&self) -> Vec<Requirement> {
        let of_relations = self.relations.iter().flat_map(RelationNeeds::requirements);
        let mut seen = BTreeSet::new();
        let distinct = of_relations.filter(|requirement| seen.insert(requirement.clone()));
        let of_owner =
            |&(function, owner): &(Oid, Oid)| Requirement { role: Some(owner), ..Requirement::execute(function) };
        let of_routines = self.routines.iter().copied().map(Requirement::execute);
        distinct.chain(of_routines).chain(self.support_functions.iter().map(of_owner)).collect()
    }
}

impl RelationNeeds {
    fn requirements(&self) -> impl Iterator<Item = Requirement> {
        self.privileges.each().map(|(privilege, ..)| {
            let used = self.columns.iter().filter(|(needed, _)| *needed == privilege);
            let columns = match privilege {
                Privileges::DELETE => RequiredColumns::Whole,
                _ => RequiredColumns::Each(used.filter_map(|(_, attnum)| column_id(&self.table, *attnum)).collect()),
            };
            Requirement::on_relation(self.role, self.table.oid, privilege, columns)
        })
    }
}

fn column_id(table: &TableDescriptor, attnum: i16) -> Option<ColumnId> {
    match SystemColumn::ALL.into_iter().find(|column| column.attnum() == attnum) {
        Some(system) => Some(system.id()),
        None => table.columns.iter().find(|column| column.attnum == attnum).map(|column| column.id),
    }
}

/// The role for which the relations in a view are checked; `None` is the current role.
pub(super) fn role_within(view: &TableDescriptor) -> Option<Oid> {
    (!view.is_security_invoker()).then_some(view.owner)
}

impl Scope {
    /// Makes a reference to one of the columns need SELECT on it.
    pub fn needing_select(mut self, mention: Mention) -> Scope {
        let columns = self.relations.iter_mut().flat_map(|relation| &mut relation.columns).chain(&mut self.visible);
        columns.for_each(|column| column.mention = Some(mention));
        self
    }
}

impl Binder<'_> {
    /// Notes that an operator calls this function. A user-defined one is noted when its call is bound.
    pub(super) fn calls_operator(&mut self, function: FunctionId) {
        if self.catalog().is_restricted_builtin(self.environment.path.database, function) {
            self.findings.needs.routines.insert(Oid(function.0));
        }
    }

    /// Notes that the statement refers to the column.
    pub(super) fn reads_column(&mut self, column: &Column) {
        if let Some((mention, (_, attnum))) = column.mention.zip(column.origin) {
            self.findings.needs.add_column(mention, Privileges::SELECT, attnum);
        }
    }
}
