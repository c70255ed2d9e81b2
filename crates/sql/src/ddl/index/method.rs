//! Access methods and operator classes: which indexes PostgreSQL allows on which types.

use catalog::{
    IndexColumn, IndexDescriptor, IndexMethod, ObjectId, OperatorClass, SqlError, SqlResult, TableDescriptor,
};
use expr::resolve::Resolver;
use expr::{Oid, SqlType};
use syntax::ast::{Direction, IndexElement, Name, OperatorName};

use crate::ddl::Editor;
use crate::ddl::index::define;
use crate::ddl::index::spec::{IndexSpec, Purpose};

/// The access method of an index, after checking that it supports what the index uses.
pub fn of(spec: &IndexSpec<'_>) -> SqlResult<IndexMethod> {
    use IndexMethod::{BTree, Brin, Gin, Gist, Hash, SpGist};
    let name = spec.method.map_or("btree", Name::as_str);
    let method = IndexMethod::named(name)
        .ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("access method \"{name}\" does not exist")))?;
    let features: [(bool, &str, &[IndexMethod]); 6] = [
        (spec.purpose == Purpose::Index { unique: true }, "unique indexes", &[BTree]),
        (!spec.include.is_empty(), "included columns", &[BTree, Gist, SpGist]),
        (spec.keys.len() > 1, "multicolumn indexes", &[BTree, Gin, Gist, Brin]),
        (matches!(spec.purpose, Purpose::Exclusion(_)), "exclusion constraints", &[BTree, Hash, Gist, SpGist]),
        (spec.keys.iter().any(|key| key.direction != Direction::Default), "ASC/DESC options", &[BTree]),
        (spec.keys.iter().any(|key| key.nulls_first.is_some()), "NULLS FIRST/LAST options", &[BTree]),
    ];
    match features.into_iter().find(|(is_used, _, methods)| *is_used && !methods.contains(&method)) {
        Some((_, feature, _)) => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("access method \"{name}\" does not support {feature}"),
        )),
        None => Ok(method),
    }
}

/// The operator class that a key names; `None` for the default one.
pub fn operator_class(
    editor: &Editor<'_>,
    method: IndexMethod,
    key: &IndexElement,
    ty: SqlType,
) -> SqlResult<Option<Oid>> {
    let Some([.., name]) = key.operator_class.as_deref() else { return Ok(None) };
    let Some(class) = OperatorClass::named(method, name.as_str()).filter(|class| is_installed(editor, class.extension))
    else {
        let message = format!("operator class \"{name}\" does not exist for access method \"{}\"", method.name());
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
    };
    if !key.operator_class_options.is_empty() {
        return Err(SqlError::not_supported("an operator class with options"));
    }
    let is_default = OperatorClass::default_for(method, ty).is_some_and(|default| default.oid == class.oid);
    Ok((!is_default).then_some(class.oid))
}

/// Fails unless the key's operator class accepts its type.
pub fn check_key(editor: &Editor<'_>, method: IndexMethod, part: &IndexColumn, ty: SqlType) -> SqlResult<()> {
    let type_name = editor.type_name(ty.oid);
    // These two methods are served by an ordered index.
    if matches!(method, IndexMethod::SpGist | IndexMethod::Brin) && ty.capabilities().key.is_none() {
        return Err(SqlError::not_supported(format!("a {} index on type {type_name}", method.name())));
    }
    if let Some(class) = part.operator_class.and_then(OperatorClass::by_oid) {
        if class.accepts(ty) {
            return Ok(());
        }
        let message = format!("operator class \"{}\" does not accept data type {type_name}", class.name);
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let has_default =
        |method| OperatorClass::default_for(method, ty).is_some_and(|class| is_installed(editor, class.extension));
    // These two extensions extend their method to the types that a B-tree can index.
    let extension = match method {
        IndexMethod::Gin => Some("btree_gin"),
        IndexMethod::Gist => Some("btree_gist"),
        _ => None,
    };
    if has_default(method)
        || (extension.is_some() && is_installed(editor, extension) && has_default(IndexMethod::BTree))
    {
        return Ok(());
    }
    Err(SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("data type {type_name} has no default operator class for access method \"{}\"", method.name()),
    )
    .with_hint(
        "You must specify an operator class for the index or define a default operator class for the data type.",
    ))
}

fn is_installed(editor: &Editor<'_>, extension: Option<&str>) -> bool {
    editor.catalog.builtin_schema(editor.database(), extension).is_some()
}

/// The OIDs of the operators of an exclusion constraint.
pub fn exclusion_operators(
    editor: &Editor<'_>,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    operators: &[&OperatorName],
) -> SqlResult<Vec<Oid>> {
    const COMMUTATIVE: [&str; 4] = ["=", "<>", "&&", "-|-"];
    let resolve = |(part, name): (&IndexColumn, &&OperatorName)| {
        let ty = define::key_type(table, &index.expressions, part).oid;
        let (schema, symbol) = (name.schema.as_ref().map(Name::as_str), name.symbol.as_str());
        let found = Resolver::new(&editor.definitions()).operator(schema, symbol, Some(ty), ty)?.operator;
        let shown = format!("{symbol}({0},{0})", editor.type_name(found.right));
        if !COMMUTATIVE.contains(&symbol) {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("operator {shown} is not commutative"))
                .with_detail("Only commutative operators can be used in exclusion constraints."));
        }
        let is_member = symbol == "=" || matches!(index.method, IndexMethod::Gist | IndexMethod::SpGist);
        if !is_member || ObjectId::of_operator(found.oid).is_some() {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("operator {shown} is not a member of the index's operator family"),
            )
            .with_detail("The exclusion operator must be related to the index operator class for the constraint."));
        }
        Ok(found.oid)
    };
    index.columns.iter().zip(operators).map(resolve).collect()
}
