//! CREATE TYPE … AS RANGE, and the parts of a range type that stay when it is renamed or moved.

use catalog::{
    ColumnId, IndexColumn, IndexMethod, OperatorClass, RangeCompanions, RangeDefinition, TypeDefinition, TypeDescriptor,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ObjectName};
use types::{Definitions, Oid, SqlType, TypeCategory, UserTypeKind};

use crate::editor::{creation, lookup};
use crate::options::definition::DefinitionList;
use crate::relation::index::method;
use crate::routine::signature;
use crate::{Editor, names};

const ATTRIBUTES: &[&str] =
    &["subtype", "subtype_opclass", "collation", "canonical", "subtype_diff", "multirange_type_name"];

pub async fn create(editor: &mut Editor<'_>, name: &ObjectName, definitions: &[ast::Definition]) -> SqlResult<()> {
    let list = DefinitionList(definitions);
    if let Some(name) = list.unknown(ATTRIBUTES).next() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("type attribute \"{name}\" not recognized")));
    }
    if list.has_duplicates() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    let subtype = list
        .ty(editor, "subtype")?
        .ok_or_else(|| SqlError::new(sqlstate::SYNTAX_ERROR, "type attribute \"subtype\" is required"))?;
    check_subtype(editor, subtype.into(), &list)?;
    let collation = list.name("collation")?.map(lookup::dotted_names);
    let difference = list.name("subtype_diff")?.map(|name| difference(editor, &name, subtype)).transpose()?;
    let multirange_name = list.text("multirange_type_name")?.unwrap_or_else(|| multirange_name(name.name.as_str()));
    let collation = editor.binder().bind_collation(subtype.into(), collation.as_deref())?;
    let mut range =
        RangeDefinition { subtype, collation, multirange_name: multirange_name.clone(), difference, companions: None };
    let bound = editor.catalog.bound_type(&range);
    let default = editor.binder().default_collation(bound);
    if bound.collation.is_default() && default.is_linguistic() {
        range.collation = Some(default.id());
    }
    let mut ty = super::new_type(editor, name, UserTypeKind::Range, TypeDefinition::Range(range)).await?;
    if let Some(written) = list.name("multirange_type_name")?
        && let Some(schema) = editor.lookup().qualifier(&written)?
        && editor.lookup().schema_named(schema)? != ty.schema
    {
        if schema.starts_with("pg_temp") || editor.catalog.temporary_schema() == Some(ty.schema) {
            return Err(SqlError::not_supported("a range type and a multirange type of which only one is temporary"));
        }
        let schema = creation::schema(editor, &written).await?;
        if let Some(companions) = companions_mut(&mut ty) {
            companions.multirange_schema = Some(schema);
        }
    }
    if multirange_name == ty.name && ty.multirange_schema() == ty.schema {
        let message = format!("type \"{multirange_name}\" already exists");
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    editor.lookup().check_type_free(ty.multirange_schema(), &multirange_name)?;
    editor.save(ty);
    Ok(())
}

/// A copy of a type that is about to be renamed, whose constructor keeps its name.
pub fn keeping_constructor(old: &TypeDescriptor) -> TypeDescriptor {
    let mut ty = old.clone();
    if let Some(companions) = companions_mut(&mut ty) {
        companions.constructor_name.get_or_insert_with(|| old.name.clone());
    }
    ty
}

/// The same for a type that is about to be moved, whose constructors and multirange type stay in their schema.
pub fn leaving_companions(old: &TypeDescriptor) -> TypeDescriptor {
    let mut ty = old.clone();
    if let Some(companions) = companions_mut(&mut ty) {
        companions.multirange_schema.get_or_insert(old.schema);
        companions.constructor_schema.get_or_insert(old.schema);
    }
    ty
}

/// `None` unless the type is a range.
fn companions_mut(ty: &mut TypeDescriptor) -> Option<&mut RangeCompanions> {
    let TypeDefinition::Range(range) = &mut ty.kind else { return None };
    Some(range.companions.get_or_insert_default())
}

fn check_subtype(editor: &Editor<'_>, subtype: SqlType, list: &DefinitionList<'_>) -> SqlResult<()> {
    if subtype.category() == TypeCategory::Pseudo {
        let message = format!("range subtype cannot be {}", editor.lookup().type_name(subtype.oid));
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let base = editor.lookup().definitions().erase_domain(subtype);
    method::check_key(editor, IndexMethod::BTree, &IndexColumn::new(ColumnId(0)), base)?;
    let default = OperatorClass::default_for(IndexMethod::BTree, base).map(|class| class.name);
    if list.has("canonical") || list.text("subtype_opclass")?.is_some_and(|class| Some(class.as_str()) != default) {
        return Err(SqlError::not_supported("a range type with its own order or canonical function"));
    }
    Ok(())
}

fn difference(editor: &Editor<'_>, name: &ObjectName, subtype: Oid) -> SqlResult<Oid> {
    let function = signature::exact(editor, name, &[subtype, subtype])?;
    if function.result() != SqlType::FLOAT8.oid {
        let message = format!("range subtype diff function {name} must return type double precision");
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(Oid(function.id().0))
}

/// PostgreSQL's rule: `floatrange` gives `floatmultirange`, and `period` gives `period_multirange`.
fn multirange_name(range: &str) -> String {
    match range.contains("range") {
        true => names::make(&range.replacen("range", "multirange", 1), None, ""),
        false => names::make(range, None, "multirange"),
    }
}
