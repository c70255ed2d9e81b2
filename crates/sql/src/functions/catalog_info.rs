//! Functions that look things up in the catalog: definitions, comments, visibility, sizes.
//!
//! What does not exist (an OID of nothing) is NULL, as in PostgreSQL: a catalog query must not fail because something
//! was dropped beside it.

mod privileges;
pub(crate) mod size;

use std::sync::Arc;

use env::BoxFuture;
use expr::{ArrayValue, Datum, EvalError, EvalResult, Oid, SqlType};

use self::size::Parts;
use crate::functions::{Functions, flag, integer, oid, text};
use crate::services::providers::SequenceView;
use crate::session::Server;
use crate::session::settings::split_qualified;
use crate::system_views;
use catalog::SqlResult;
use catalog::builtin::PG_CATALOG;
use catalog::quote::quote_ident;
use catalog::sequence::SequenceState;
use catalog::{RelationKind, SequenceDescriptor};

impl Functions {
    /// `None`: it is none of these. Arguments of strict functions are not NULL.
    pub(crate) fn call_catalog(&self, source: &str, args: &[&Datum]) -> EvalResult<Option<Datum>> {
        let first = || Oid(args.first().map_or(0, |arg| oid(arg)));
        let function = || expr::functions::by_id(expr::FunctionId(first().0));
        Ok(Some(match source {
            "pg_get_userbyid" => self.role_name(first()),
            "pg_table_is_visible" => self.is_table_visible(first()),
            "pg_type_is_visible" => present(expr::types::by_oid(first()), |_| Datum::Bool(self.sees_built_in())),
            "pg_function_is_visible" => present(function(), |_| Datum::Bool(self.sees_built_in())),
            // All there is of these is built in.
            "pg_operator_is_visible"
            | "pg_opclass_is_visible"
            | "pg_opfamily_is_visible"
            | "pg_collation_is_visible"
            | "pg_conversion_is_visible" => Datum::Bool(self.sees_built_in()),
            "pg_get_expr" | "pg_get_expr_ext" => match system_views::NodeTree::parse(text(args[0])) {
                Some(tree) => present(tree.print(self.deparser().pretty(flag(args.get(2), false))), Datum::text),
                None => args[0].clone(),
            },
            "pg_get_indexdef" => self.index_definition(first(), 0, false),
            "pg_get_indexdef_ext" => self.index_definition(first(), integer(args[1]), flag(args.get(2), false)),
            "pg_get_constraintdef" | "pg_get_constraintdef_ext" => {
                present(self.deparser().pretty(flag(args.get(1), false)).constraint_definition(first()), Datum::text)
            }
            "pg_get_viewdef" | "pg_get_viewdef_ext" | "pg_get_viewdef_wrap" => self.view_definition(first()),
            "pg_get_viewdef_name" | "pg_get_viewdef_name_ext" => self.view_definition(self.relation(text(args[0]))?),
            // obj_description with and without the system catalog's name, shobj_description, col_description.
            "sql1215" => self.comment(self.description(first(), 0), Some(text(args[1]))),
            "sql1348" => self.comment(self.description(first(), 0), None),
            "sql1993" => self.comment(system_views::shared_description(&self.catalog, first()), Some(text(args[1]))),
            "sql1216" => {
                let found = i16::try_from(integer(args[1])).ok().and_then(|sub| self.description(first(), sub));
                self.comment(found, Some("pg_class"))
            }
            "pg_get_serial_sequence" => self.serial_sequence(text(args[0]), text(args[1]))?,
            // Nothing is partitioned, and there are no extended statistics, rules, triggers or text search.
            "pg_partition_root"
            | "pg_statistics_obj_is_visible"
            | "pg_ts_config_is_visible"
            | "pg_ts_dict_is_visible"
            | "pg_ts_parser_is_visible"
            | "pg_ts_template_is_visible"
            | "pg_get_partkeydef"
            | "pg_get_partition_constraintdef"
            | "pg_get_statisticsobjdef_columns"
            | "pg_get_ruledef"
            | "pg_get_ruledef_ext"
            | "pg_get_triggerdef"
            | "pg_get_triggerdef_ext" => Datum::Null,
            "pg_get_function_result" => present(function().and_then(|f| f.result_text()), Datum::text),
            "pg_get_function_arguments" => present(function(), |f| Datum::text(f.arguments_text(true))),
            "pg_get_function_identity_arguments" => present(function(), |f| Datum::text(f.arguments_text(false))),
            // What is built in has no body in SQL.
            "pg_get_function_sqlbody" => Datum::Null,
            "pg_relation_is_publishable" => {
                let table = self.catalog.table(first());
                present(table, |table| Datum::Bool(matches!(table.kind, RelationKind::Table { .. })))
            }
            // All are in the place that the server was started with.
            "pg_tablespace_location" => Datum::text(""),
            "sql2325" | "pg_table_size" => self.relation_size(first(), Parts::Own)?,
            "pg_relation_size" => self.fork_size(first(), text(args[1]))?,
            "pg_indexes_size" => self.relation_size(first(), Parts::Indexes)?,
            "pg_total_relation_size" => self.relation_size(first(), Parts::All)?,
            "pg_database_size_oid" => self.database_size(first())?,
            "pg_database_size_name" => self.database_size(self.database(text(args[0]))?)?,
            // There are no temporary tables.
            "pg_my_temp_schema" => Datum::Oid(0),
            "pg_is_other_temp_schema" => Datum::Bool(false),
            "acldefault_sql" => self.default_privileges(text(args[0]), Oid(oid(args[1])))?,
            // There are no row security policies.
            "row_security_active" => Datum::Bool(false),
            "row_security_active_name" => self.relation(text(args[0])).map(|_| Datum::Bool(false))?,
            source if source.starts_with("pg_has_role_") => self.has_role(args)?,
            source => return self.has_privilege(source, args),
        }))
    }

    /// `pg_catalog` is always in the path, named or not; only a user's object of the same name could hide another.
    fn sees_built_in(&self) -> bool {
        self.path().schemas.contains(&PG_CATALOG)
    }

    fn role_name(&self, role: Oid) -> Datum {
        match self.catalog.role_by_oid(role) {
            Some(role) => Datum::text(&*role.name),
            None => Datum::text(format!("unknown (OID={role})")),
        }
    }

    /// What an object of a kind grants when nothing else was said: to everybody, and to its owner.
    fn default_privileges(&self, kind: &str, owner: Oid) -> EvalResult<Datum> {
        let (everybody, owners) = match kind {
            "c" => ("", ""),
            "r" => ("", "arwdDxt"),
            "s" => ("", "rwU"),
            "d" => ("Tc", "CTc"),
            "f" => ("X", "X"),
            "l" | "T" => ("U", "U"),
            "L" => ("", "rw"),
            "n" => ("", "UC"),
            "t" => ("", "C"),
            "F" | "S" => ("", "U"),
            "p" => ("", "sA"),
            _ => {
                return Err(EvalError::new(
                    sqlstate::INTERNAL_ERROR,
                    format!("unrecognized objtype abbreviation: {kind}"),
                ));
            }
        };
        let role = self
            .catalog
            .role_by_oid(owner)
            .map_or_else(|| owner.to_string(), |role| system_views::acl_name(&role.name));
        let granted = [("", everybody), (role.as_str(), owners)].into_iter().filter(|(_, rights)| !rights.is_empty());
        let elements: Vec<Datum> = granted.map(|(to, rights)| Datum::text(format!("{to}={rights}/{role}"))).collect();
        let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
        Ok(Datum::Array(Arc::new(ArrayValue { element: SqlType::ACLITEM, dimensions, elements })))
    }

    fn is_table_visible(&self, relation: Oid) -> Datum {
        let named = match self.catalog.table(relation) {
            Some(table) => Some((table.schema, table.name.as_str())),
            None => self.catalog.index(relation).map(|(table, index)| (table.schema, index.name.as_str())),
        };
        present(named, |(schema, name)| Datum::Bool(self.catalog.is_visible(self.path(), schema, name)))
    }

    fn deparser(&self) -> catalog::Deparser<'_> {
        catalog::Deparser::new(&self.catalog, self.path())
    }

    fn index_definition(&self, index: Oid, column: i64, pretty: bool) -> Datum {
        let deparser = self.deparser().pretty(pretty);
        present(self.catalog.index(index), |(table, index)| match usize::try_from(column - 1) {
            Ok(position) => Datum::text(deparser.index_column(table, index, position).unwrap_or_default()),
            Err(_) => Datum::text(deparser.index_definition(table, index)),
        })
    }

    fn view_definition(&self, view: Oid) -> Datum {
        present(
            self.catalog.table(view).and_then(|view| system_views::view_definition(self.deparser(), view)),
            Datum::text,
        )
    }

    fn description(&self, object: Oid, sub: i16) -> Option<(Oid, &str)> {
        system_views::description(&self.catalog, self.path().database, object, sub)
    }

    /// The text of a comment, if its object is listed in the system catalog named `class`.
    fn comment(&self, found: Option<(Oid, &str)>, class: Option<&str>) -> Datum {
        let is_named =
            |oid: Oid| class.is_none_or(|name| self.catalog.table(oid).is_some_and(|table| table.name == name));
        present(found.filter(|(oid, _)| is_named(*oid)), |(_, comment)| Datum::text(comment))
    }

    fn relation(&self, name: &str) -> EvalResult<Oid> {
        if let Some(found) = expr::Environment::oid_of_name(self, SqlType::REGCLASS, name)? {
            return Ok(Oid(found));
        }
        if let Some([schema, _]) = split_qualified(name).as_deref() {
            self.schema(schema)?;
        }
        Err(EvalError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist")))
    }

    fn schema(&self, name: &str) -> EvalResult<Oid> {
        let found = self.catalog.schema(self.path().database, name).map(|schema| schema.oid);
        found.ok_or_else(|| EvalError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
    }

    fn database(&self, name: &str) -> EvalResult<Oid> {
        let found = self.catalog.database(name).map(|database| database.oid);
        found.ok_or_else(|| {
            EvalError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
        })
    }

    /// The sequence that a column owns, qualified and quoted.
    fn serial_sequence(&self, table: &str, column: &str) -> EvalResult<Datum> {
        let oid = self.relation(table)?;
        let owner =
            self.catalog.table(oid).and_then(|table| table.columns.iter().find(|c| !c.dropped && c.name == column));
        let Some(owner) = owner else {
            let message = format!("column \"{column}\" of relation \"{table}\" does not exist");
            return Err(EvalError::new(sqlstate::UNDEFINED_COLUMN, message));
        };
        let owned = self.catalog.relations(self.path().database).into_iter().find(|relation| match &relation.kind {
            RelationKind::Sequence(sequence) => sequence.owned_by == Some((oid, owner.id)),
            _ => false,
        });
        Ok(present(owned, |sequence| {
            let schema = self.catalog.schema_by_oid(sequence.schema).map_or("", |schema| &schema.name);
            Datum::text(format!("{}.{}", quote_ident(schema), quote_ident(&sequence.name)))
        }))
    }
}

impl SequenceView for Server {
    fn state<'a>(&'a self, sequence: &'a SequenceDescriptor) -> BoxFuture<'a, SqlResult<SequenceState>> {
        Box::pin(self.sequence_state(sequence))
    }
}

fn present<T>(value: Option<T>, make: impl FnOnce(T) -> Datum) -> Datum {
    value.map_or(Datum::Null, make)
}
