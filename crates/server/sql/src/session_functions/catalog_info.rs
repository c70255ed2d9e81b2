//! Functions that look objects up in the catalog: definitions, comments, visibility, privileges and sizes.
//!
//! An OID of no object gives NULL, as in PostgreSQL, so that a catalog query does not fail because of a concurrent DROP.

mod addresses;
mod administration;
mod definitions;
mod index_properties;
mod names;
mod partitions;
mod privileges;
pub(crate) mod size;

use catalog::quote::split_name;
use catalog::{Deparser, OperatorClass, Privileges, RelationKind, Securable, SystemColumn};
use functions::ExprDefinitions;
use sqlstate::{SqlError, SqlResult};

use system_views::row::ToDatum;
use types::{Datum, FunctionId, Oid, Row, SqlType};

use super::{Functions, eval_error, integer, oid, text};

impl Functions {
    /// Calls the function whose `prosrc` is `source`; `None` if it is not one of these. The arguments of a strict function
    /// are not NULL.
    pub(crate) fn call_catalog(&self, source: &str, args: &[&Datum]) -> SqlResult<Option<Datum>> {
        // The OID of a large object may equal that of any other object, so comments are looked up by the given one.
        let given = Oid(args.first().map_or(0, |arg| oid(arg)));
        let first = self.local(given).unwrap_or_default();
        if let Some(kind) = source.strip_prefix("pg_").and_then(|rest| rest.strip_suffix("_is_visible")) {
            return Ok(Some(present(self.is_visible(kind, first), Datum::Bool)));
        }
        if let Some(definition) = self.definition(source, args)? {
            return Ok(Some(present(definition, Datum::text)));
        }
        if let Some(value) = self.call_administrative(source, args)? {
            return Ok(Some(value));
        }
        Ok(Some(match source {
            "pg_get_userbyid" => self.role_name(given),
            // obj_description with and without the system catalog's name, shobj_description, col_description.
            "sql1215" => self.comment(self.description(given, 0), Some(text(args[1]))),
            "sql1348" => self.comment(self.description(given, 0), None),
            "sql1993" => self.comment(system_views::shared_description(&self.catalog, given), Some(text(args[1]))),
            "sql1216" => {
                let found = i16::try_from(integer(args[1])).ok().and_then(|sub| self.description(first, sub));
                self.comment(found, Some("pg_class"))
            }
            "pg_describe_object" => {
                let address = self.local_address(addresses::in_arguments(args));
                present(address.and_then(|it| it.describe(self.deparser())), Datum::text)
            }
            "pg_identify_object" => self.identify_object(addresses::in_arguments(args)),
            "pg_identify_object_as_address" => self.identify_as_address(addresses::in_arguments(args)),
            "pg_get_object_address" => self.object_address(text(args[0]), args[1], args[2])?,
            "pg_get_statisticsobjdef_expressions" => self.deparser().statistics_expressions(first).to_datum(),
            "pg_basetype" => present(self.catalog.type_identity(self.path().database, first), |_| {
                Datum::Oid(self.catalog.base_type(first.into()).oid.0)
            }),
            "pg_get_acl" => self.acl(first, self.object_in(args[1]), integer(args[2])).unwrap_or_default(),
            "pg_get_serial_sequence" => self.serial_sequence(text(args[0]), text(args[1]))?,
            "pg_sequence_parameters" => self.sequence_parameters(first)?,
            "pg_partition_root" => present(self.partition_ancestors(first).last(), |root| Datum::Oid(root.0)),
            "pg_relation_is_publishable" => present(self.catalog.table(first), |table| {
                Datum::Bool(table.is_table() && table.persistence == catalog::Persistence::Permanent)
            }),
            "pg_relation_is_updatable" => {
                Datum::Int4(self.updatable_events(first, None, super::flag(args.get(1), false)))
            }
            "pg_column_is_updatable" => {
                let events = self.updatable_events(first, Some(integer(args[1])), super::flag(args.get(2), false));
                Datum::Bool(events & system_views::UPDATE_AND_DELETE == system_views::UPDATE_AND_DELETE)
            }
            "pg_indexam_has_property" => present(index_properties::of_method(first, text(args[1])), Datum::Bool),
            "pg_index_has_property" => {
                present(index_properties::of_index(&self.catalog, first, text(args[1])), Datum::Bool)
            }
            "pg_index_column_has_property" => {
                present(index_properties::of_column(&self.catalog, first, integer(args[1]), text(args[2])), Datum::Bool)
            }
            "pg_get_replica_identity_index" => present(self.replica_index(first), |index| Datum::Oid(index.0)),
            // There are only the built-in tablespaces.
            "pg_tablespace_location" => Datum::text(""),
            "pg_my_temp_schema" => Datum::Oid(self.catalog.temporary_schema().unwrap_or_default().0),
            // A session does not see the temporary schemas of others.
            "pg_is_other_temp_schema" => Datum::Bool(false),
            "acldefault_sql" => self.default_privileges(text(args[0]), Oid(oid(args[1])))?,
            "row_security_active" | "row_security_active_name" => self.is_row_security_active(args[0])?,
            source if source.starts_with("pg_has_role_") => self.has_role(args)?,
            source => return self.has_privilege(source, args),
        }))
    }

    /// Calls the set-returning function whose `prosrc` is `source`; `None` if it is not one of these.
    pub(crate) fn call_catalog_set(&self, source: &str, args: &[&Datum]) -> Option<Vec<Row>> {
        self.call_administrative_set(source).or_else(|| self.call_partition_set(source, args))
    }

    fn deparser(&self) -> Deparser<'_> {
        Deparser::new(&self.catalog, self.path()).with_settings(self.settings.eval())
    }

    /// `pg_KIND_is_visible`: true if the object's unqualified name finds it.
    fn is_visible(&self, kind: &str, oid: Oid) -> Option<bool> {
        let (catalog, path) = (&self.catalog, self.path());
        match kind {
            "table" => {
                let of_index = || catalog.index(oid).map(|(table, index)| (table.schema, &index.name));
                let (schema, name) = catalog.table(oid).map(|table| (table.schema, &table.name)).or_else(of_index)?;
                Some(catalog.is_visible(path, schema, name))
            }
            "type" => catalog
                .type_identity(path.database, oid)
                .map(|(_, name)| catalog.resolve_type(path, None, &name) == Some(oid)),
            "function" => {
                Some(self.deparser().is_function_visible(&catalog.definitions(path).function(FunctionId(oid.0))?))
            }
            "operator" => self.deparser().is_operator_visible(oid),
            "opclass" | "opfamily" => {
                let schema = catalog
                    .builtin_schema(path.database, OperatorClass::by_oid(oid).and_then(|class| class.extension))?;
                Some(path.schemas.contains(&schema))
            }
            "collation" => {
                let is_found = |name| catalog.resolve_collation(path, None, name).is_some_and(|found| found.oid == oid);
                Some(catalog.collation(oid).is_none_or(|collation| is_found(&collation.name)))
            }
            "ts_config" | "ts_dict" => {
                catalog.text_search(path.database, oid).map(|object| catalog.is_text_search_visible(path, &object))
            }
            "statistics_obj" => {
                catalog.statistics_object(oid).map(|object| catalog.is_statistics_visible(path, object))
            }
            // All objects of the remaining kinds are in `pg_catalog`.
            _ => Some(true),
        }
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
