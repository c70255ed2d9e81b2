//! Functions that look objects up in the catalog: definitions, comments, visibility, privileges and sizes.
//!
//! An OID of no object gives NULL, as in PostgreSQL, so that a catalog query does not fail because of a concurrent DROP.

pub(crate) mod addresses;
pub(crate) mod administration;
pub(crate) mod definitions;
mod index_properties;
mod names;
pub(crate) mod partitions;
pub(crate) mod privileges;
pub(crate) mod size;

use catalog::quote::split_name;
use catalog::{Deparser, OperatorClass, Privileges, RelationKind, Securable, SystemColumn};
use functions::ExprDefinitions;
use sqlstate::{SqlError, SqlResult};
use system_views::row::ToDatum;
use types::{Datum, FunctionId, Oid, SqlType};

use crate::table::{Entry, Immediate, immediate};
use crate::{Functions, eval_error};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("pg_table_is_visible", |session; oid: Oid| session.is_table_visible(session.object_in(oid))),
    immediate!("pg_type_is_visible", |session; oid: Oid| {
        let (catalog, path, oid) = (&session.catalog, session.path(), session.object_in(oid));
        catalog.type_identity(path.database, oid).map(|(_, name)| catalog.resolve_type(path, None, &name) == Some(oid))
    }),
    immediate!("pg_function_is_visible", |session; oid: Oid| {
        let function = session.catalog.definitions(session.path()).function(FunctionId(session.object_in(oid).0));
        function.map(|function| session.deparser().is_function_visible(&function))
    }),
    immediate!("pg_operator_is_visible", |session; oid: Oid| {
        session.deparser().is_operator_visible(session.object_in(oid))
    }),
    immediate!("pg_opclass_is_visible" | "pg_opfamily_is_visible", |session; oid: Oid| {
        let (path, class) = (session.path(), OperatorClass::by_oid(session.object_in(oid)));
        let schema = session.catalog.builtin_schema(path.database, class.and_then(|class| class.extension));
        schema.map(|schema| path.schemas.contains(&schema))
    }),
    immediate!("pg_collation_is_visible", |session; oid: Oid| {
        let (catalog, path, oid) = (&session.catalog, session.path(), session.object_in(oid));
        let is_found = |name| catalog.resolve_collation(path, None, name).is_some_and(|found| found.oid == oid);
        catalog.collation(oid).is_none_or(|collation| is_found(&collation.name))
    }),
    immediate!("pg_database_collation_actual_version", |session; oid: Oid| {
        session.catalog.default_collation(oid).version()
    }),
    immediate!("pg_ts_config_is_visible" | "pg_ts_dict_is_visible", |session; oid: Oid| {
        let (catalog, path) = (&session.catalog, session.path());
        catalog.text_search(path.database, session.object_in(oid)).map(|it| catalog.is_text_search_visible(path, &it))
    }),
    immediate!("pg_statistics_obj_is_visible", |session; oid: Oid| {
        let object = session.catalog.statistics_object(session.object_in(oid));
        object.map(|object| session.catalog.is_statistics_visible(session.path(), object))
    }),
    // All objects of these kinds are in `pg_catalog`.
    immediate!("pg_conversion_is_visible" | "pg_ts_parser_is_visible" | "pg_ts_template_is_visible", |_session| true),
    immediate!("pg_get_userbyid", |session; role: Oid| session.role_name(role)),
    // `obj_description`, `shobj_description` and `col_description`. The OID of a large object may equal that of an object in
    // another database, so the first does not pass it through `object_in`.
    immediate!("sql1215" | "sql1348", |session; object: Oid, class: Option<&str>| {
        session.comment(session.description(object, 0), class)
    }),
    immediate!("sql1993", |session; object: Oid, class: &str| {
        session.comment(system_views::shared_description(&session.catalog, object), Some(class))
    }),
    immediate!("sql1216", |session; table: Oid, column: i32| {
        let found = i16::try_from(column).ok().and_then(|column| session.description(session.object_in(table), column));
        session.comment(found, Some("pg_class"))
    }),
    immediate!("pg_basetype", |session; ty: Oid| {
        let (catalog, ty) = (&session.catalog, session.object_in(ty));
        catalog.type_identity(session.path().database, ty).map(|_| catalog.base_type(ty.into()).oid.to_datum())
    }),
    immediate!("pg_get_serial_sequence", |session; table: &str, column: &str| session.serial_sequence(table, column)),
    immediate!("pg_sequence_parameters", |session; sequence: Oid| {
        session.sequence_parameters(session.object_in(sequence))
    }),
    immediate!("pg_relation_is_publishable", |session; relation: Oid| {
        let table = session.catalog.table(session.object_in(relation));
        table.map(|table| table.is_table() && table.persistence == catalog::Persistence::Permanent)
    }),
    immediate!("pg_relation_is_updatable", |session; relation: Oid, with_triggers: bool| {
        session.updatable_events(session.object_in(relation), None, with_triggers)
    }),
    immediate!("pg_column_is_updatable", |session; relation: Oid, attnum: i64, with_triggers: bool| {
        let events = session.updatable_events(session.object_in(relation), Some(attnum), with_triggers);
        events & system_views::UPDATE_AND_DELETE == system_views::UPDATE_AND_DELETE
    }),
    immediate!("pg_indexam_has_property", |_session; method: Oid, property: &str| {
        index_properties::of_method(method, property)
    }),
    immediate!("pg_index_has_property", |session; index: Oid, property: &str| {
        index_properties::of_index(&session.catalog, session.object_in(index), property)
    }),
    immediate!("pg_index_column_has_property", |session; index: Oid, column: i64, property: &str| {
        index_properties::of_column(&session.catalog, session.object_in(index), column, property)
    }),
    immediate!("pg_get_replica_identity_index", |session; table: Oid| {
        session.replica_index(session.object_in(table)).to_datum()
    }),
    // There are only the built-in tablespaces.
    immediate!("pg_tablespace_location", |_session| ""),
    immediate!("pg_my_temp_schema", |session| session.catalog.temporary_schema().unwrap_or_default().to_datum()),
    // A session does not see the temporary schemas of others.
    immediate!("pg_is_other_temp_schema", |_session| false),
];

impl Functions {
    fn deparser(&self) -> Deparser<'_> {
        Deparser::new(&self.catalog, self.path()).with_settings(self.settings.eval())
    }

    /// An object is visible if its unqualified name finds it.
    fn is_table_visible(&self, oid: Oid) -> Option<bool> {
        let catalog = &self.catalog;
        let of_index = || catalog.index(oid).map(|(table, index)| (table.schema, &index.name));
        let (schema, name) = catalog.table(oid).map(|table| (table.schema, &table.name)).or_else(of_index)?;
        Some(catalog.is_visible(self.path(), schema, name))
    }

    fn role_name(&self, role: Oid) -> Datum {
        match self.catalog.role_by_oid(role) {
            Some(role) => Datum::text(&*role.name),
            None => Datum::text(format!("unknown (OID={role})")),
        }
    }

    fn updatable_events(&self, relation: Oid, attnum: Option<i64>, with_triggers: bool) -> i32 {
        let Some(table) = self.catalog.table(relation) else { return 0 };
        let column = attnum.map(|attnum| table.visible_columns().position(|column| i64::from(column.attnum) == attnum));
        if column == Some(None) {
            return 0;
        }
        system_views::updatable_events(&self.catalog, self.path(), table, column.flatten(), with_triggers)
    }

    fn replica_index(&self, table: Oid) -> Option<Oid> {
        let table = self.catalog.table(table)?;
        let is_identity = |index: &&catalog::IndexDescriptor| match table.replica_identity {
            None => index.primary,
            Some(_) => table.replica_index == Some(index.oid),
        };
        table.named_indexes().find(is_identity).map(|index| index.oid)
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

    fn relation(&self, name: &str) -> SqlResult<Oid> {
        if let Some(found) = self.resolve_name_of(SqlType::REGCLASS, name)? {
            return Ok(Oid(found));
        }
        if let [schema, _] = &split_name(name).map_err(eval_error)?[..] {
            self.schema(schema)?;
        }
        Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist")))
    }

    fn schema(&self, name: &str) -> SqlResult<Oid> {
        let found = self.catalog.schema(self.path().database, name).map(|schema| schema.oid);
        found.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
    }

    fn database(&self, name: &str) -> SqlResult<Oid> {
        let found = self.catalog.database(name).map(|database| database.oid);
        found
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist")))
    }

    fn sequence_parameters(&self, relation: Oid) -> SqlResult<Datum> {
        let Some(RelationKind::Sequence(sequence)) = self.catalog.table(relation).map(|table| &table.kind) else {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("relation {relation} is not a sequence")));
        };
        self.principal()
            .require(&Securable::Relation(relation), Privileges::SELECT | Privileges::UPDATE | Privileges::USAGE)?;
        let range = [sequence.start, sequence.min, sequence.max, sequence.increment].map(Datum::Int8);
        let others = [Datum::Bool(sequence.cycle), Datum::Int8(sequence.cache), Datum::Oid(sequence.ty.oid.0)];
        Ok(Datum::tuple(range.into_iter().chain(others)))
    }

    /// The qualified name of the sequence that a column owns.
    fn serial_sequence(&self, table: &str, column: &str) -> SqlResult<Datum> {
        let oid = self.relation(table)?;
        let relation = self.catalog.table(oid);
        let Some(owner) = relation.and_then(|table| table.column_named(column)) else {
            if relation.is_some_and(|table| table.has_system_columns()) && SystemColumn::named(column).is_some() {
                return Ok(Datum::Null);
            }
            let message = format!("column \"{column}\" of relation \"{table}\" does not exist");
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
        };
        let mut owned = self.catalog.owned_sequences(oid, owner.id).into_iter();
        let sequence = owned.find(|relation| matches!(relation.kind, RelationKind::Sequence(_)));
        Ok(present(sequence, |sequence| Datum::text(self.catalog.qualified_name(sequence.schema, &sequence.name))))
    }
}

fn present<T>(value: Option<T>, make: impl FnOnce(T) -> Datum) -> Datum {
    value.map_or(Datum::Null, make)
}
