//! Removes the rows and values of system views that the current role may not see.

use catalog::builtin::{INFORMATION_SCHEMA, roles};
use catalog::virtual_relations::VirtualRelation;
use catalog::{AclClass, ColumnId, Principal, Privileges, Securable, Table};
use types::{Datum, Oid, Row};

use crate::VirtualContext;
use crate::access::position;

/// The columns of `pg_stat_activity` that every role may see of every session.
const PUBLIC_ACTIVITY: [&str; 6] = ["datid", "datname", "pid", "usesysid", "usename", "application_name"];

/// A role that does not see everything in a view.
pub(super) struct Viewer<'a> {
    principal: Principal<'a>,
    relation: &'a VirtualRelation,
}

impl<'a> Viewer<'a> {
    /// `None` if the current role sees all rows and values of the relation.
    pub fn of(cx: &VirtualContext<'a>, relation: &'a VirtualRelation) -> Option<Viewer<'a>> {
        let name = relation.table.name.as_str();
        if relation.table.schema != INFORMATION_SCHEMA && !matches!(name, "pg_stat_activity" | "pg_sequences") {
            return None;
        }
        let principal = cx.catalog.principal(cx.database(), cx.user);
        (!principal.is_superuser()).then_some(Viewer { principal, relation })
    }

    /// The rows must have all their columns.
    pub fn restrict(&self, rows: &mut Vec<Row>) {
        rows.retain(|row| self.may_see(row).unwrap_or(true));
        rows.iter_mut().for_each(|row| self.mask(row));
    }

    /// `information_schema` shows the objects that the role owns or has a privilege on. `None` if no rule applies.
    fn may_see(&self, row: &Row) -> Option<bool> {
        let (principal, all) = (&self.principal, AclClass::Table.all());
        let table = || self.relation_in(row, "table_schema", "table_name");
        let uses = |table: &Table, privileges| self.owns(table) || principal.has_on_any_column(table, privileges);
        let uses_column = |table: &Table, column: ColumnId| {
            self.owns(table) || principal.has_on_columns(table, &[column], AclClass::Column.all())
        };
        Some(match self.relation.table.name.as_str() {
            "tables" | "views" => uses(table()?, all),
            "columns" | "key_column_usage" => {
                uses_column(table()?, table()?.column_named(self.text(row, "column_name")?)?.id)
            }
            "table_constraints" => uses(table()?, all - Privileges::SELECT),
            "triggers" | "triggered_update_columns" => {
                uses(self.relation_in(row, "event_object_schema", "event_object_table")?, all - Privileges::SELECT)
            }
            "sequences" => uses(self.relation_in(row, "sequence_schema", "sequence_name")?, AclClass::Sequence.all()),
            "column_column_usage"
            | "constraint_column_usage"
            | "constraint_table_usage"
            | "routine_column_usage"
            | "routine_table_usage"
            | "view_column_usage"
            | "view_table_usage" => self.owns(table()?),
            "routine_sequence_usage" => self.owns(self.relation_in(row, "sequence_schema", "sequence_name")?),
            "check_constraint_routine_usage" | "view_routine_usage" => self.is_owner(&self.routine_in(row)?)?,
            "routine_routine_usage" => self.is_owner(&routine_named(self.text(row, "routine_name")?)?)?,
            "column_domain_usage" => self.is_owner(&self.type_in(row, "domain_schema", "domain_name")?)?,
            "column_udt_usage" | "domain_udt_usage" => {
                let (schema, name) = (self.schema_in(row, "udt_schema")?, self.text(row, "udt_name")?);
                let ty = principal.catalog.any_type_in(principal.database, schema, name);
                ty.and_then(|ty| self.is_owner(&Securable::Type(ty))) == Some(true)
            }
            "element_types" => match self.text(row, "object_type")? {
                "TABLE" => {
                    let table = self.relation_in(row, "object_schema", "object_name")?;
                    let attnum = self.text(row, "collection_type_identifier")?;
                    uses_column(table, table.visible_columns().find(|column| column.attnum.to_string() == attnum)?.id)
                }
                "ROUTINE" => self.may_use(&routine_named(self.text(row, "object_name")?)?)?,
                _ => self.may_use(&self.type_in(row, "object_schema", "object_name")?)?,
            },
            "schemata" => self.may_use(&Securable::Schema(self.schema_in(row, "schema_name")?))?,
            "routines" | "parameters" => self.may_use(&self.routine_in(row)?)?,
            "domains" | "domain_constraints" => self.may_use(&self.type_in(row, "domain_schema", "domain_name")?)?,
            "attributes" => self.may_use(&self.type_in(row, "udt_schema", "udt_name")?)?,
            "user_defined_types" => {
                self.may_use(&self.type_in(row, "user_defined_type_schema", "user_defined_type_name")?)?
            }
            _ => return None,
        })
    }

    fn mask(&self, row: &mut Row) {
        let (column, is_visible) = match self.relation.table.name.as_str() {
            "pg_stat_activity" => return self.mask_activity(row),
            "pg_sequences" => {
                let may_read = |it: &Table| {
                    self.principal.has(&Securable::Relation(it.oid), Privileges::SELECT | Privileges::USAGE)
                };
                ("last_value", self.relation_in(row, "schemaname", "sequencename").map(may_read))
            }
            "views" => {
                ("view_definition", self.relation_in(row, "table_schema", "table_name").map(|view| self.owns(view)))
            }
            "routines" => ("routine_definition", self.routine_in(row).and_then(|routine| self.is_owner(&routine))),
            "parameters" => ("parameter_default", self.routine_in(row).and_then(|routine| self.is_owner(&routine))),
            "triggers" => {
                let table = self.relation_in(row, "event_object_schema", "event_object_table");
                ("action_condition", table.map(|table| self.owns(table)))
            }
            _ => return,
        };
        if let Some(at) = position(self.relation, column).filter(|_| is_visible != Some(true)) {
            row[at] = Datum::Null;
        }
    }

    fn mask_activity(&self, row: &mut Row) {
        let is_own = |at: usize| matches!(row[at], Datum::Oid(user) if self.principal.has_privileges_of(Oid(user)));
        if position(self.relation, "usesysid").is_some_and(is_own)
            || self.principal.has_privileges_of(roles::READ_ALL_STATS)
        {
            return;
        }
        for (value, column) in row.iter_mut().zip(&self.relation.table.columns) {
            match column.name.as_str() {
                "query" => *value = Datum::text("<insufficient privilege>"),
                name if PUBLIC_ACTIVITY.contains(&name) => {}
                _ => *value = Datum::Null,
            }
        }
    }

    fn owns(&self, table: &Table) -> bool {
        self.principal.has_privileges_of(table.owner)
    }

    fn is_owner(&self, object: &Securable) -> Option<bool> {
        Some(
            self.principal.has_privileges_of(self.principal.catalog.protection(self.principal.database, object)?.owner),
        )
    }

    fn may_use(&self, object: &Securable) -> Option<bool> {
        Some(self.is_owner(object)? || !self.principal.privileges(object).is_empty())
    }

    // ---- the object that a row names ----

    fn text<'r>(&self, row: &'r Row, column: &str) -> Option<&'r str> {
        match &row[position(self.relation, column)?] {
            Datum::Text(text) => Some(text),
            _ => None,
        }
    }

    fn schema_in(&self, row: &Row, column: &str) -> Option<Oid> {
        Some(self.principal.catalog.schema(self.principal.database, self.text(row, column)?)?.oid)
    }

    fn relation_in(&self, row: &Row, schema: &str, name: &str) -> Option<&'a Table> {
        let catalog = self.principal.catalog;
        catalog.table(catalog.name_in(self.schema_in(row, schema)?, self.text(row, name)?)?.oid())
    }

    fn type_in(&self, row: &Row, schema: &str, name: &str) -> Option<Securable> {
        self.principal.catalog.type_in(self.schema_in(row, schema)?, self.text(row, name)?).map(Securable::Type)
    }

    fn routine_in(&self, row: &Row) -> Option<Securable> {
        routine_named(self.text(row, "specific_name")?)
    }
}

/// A specific name ends with the routine's OID.
fn routine_named(specific_name: &str) -> Option<Securable> {
    Some(Securable::Routine(Oid(specific_name.rsplit_once('_')?.1.parse().ok()?)))
}
