//! Access methods and operator classes: which indexes PostgreSQL allows on which types.

use catalog::{
    ColumnId, ColumnReference, IndexColumn, IndexDescriptor, IndexMethod, ObjectId, OperatorClass, StoredExpr,
    TableDescriptor,
};
use functions::Expr;
use functions::resolve::Resolver;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Direction, IndexElement, Name, OperatorName, Setting};
use types::{CastMethod, Collation, Definitions, Oid, SqlType, keys};

use crate::options::Values;
use crate::relation::index::spec::{IndexSpec, Purpose};
use crate::{Editor, options};

/// The access method of an index, after checking that it supports what the index uses.
pub fn of(editor: &Editor<'_>, spec: &IndexSpec<'_>) -> SqlResult<IndexMethod> {
    use IndexMethod::{BTree, Brin, Gin, Gist, Hash, SpGist};
    let name = spec.method.map_or(if spec.without_overlaps { "gist" } else { "btree" }, Name::as_str);
    let method = IndexMethod::named(name)
        .filter(|method| !method.is_vector() || is_installed(editor, Some("vector")))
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
    // An extension's default for one of PostgreSQL's own types is recorded, because the index depends on it.
    let is_added = |class: &&OperatorClass| class.extension.is_some() && !class.input.is_extension_type();
    let added = OperatorClass::default_for(method, ty).filter(is_added).filter(|it| is_installed(editor, it.extension));
    let Some([.., name]) = key.operator_class.as_deref() else { return Ok(added.map(|class| class.oid)) };
    if key.operator_class_options.is_empty() && is_class_of_btree_type(editor, method, name.as_str(), ty) {
        return Ok(None);
    }
    let Some(class) = OperatorClass::named(method, name.as_str()).filter(|class| is_installed(editor, class.extension))
    else {
        let message = format!("operator class \"{name}\" does not exist for access method \"{}\"", method.name());
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
    };
    check_class_options(class, &key.operator_class_options)?;
    let is_default = OperatorClass::default_for(method, ty).is_some_and(|default| default.oid == class.oid);
    Ok((!is_default || added.is_some()).then_some(class.oid))
}

/// Fails unless the key's operator class accepts its type.
pub fn check_key(editor: &Editor<'_>, method: IndexMethod, part: &IndexColumn, ty: SqlType) -> SqlResult<()> {
    let type_name = editor.lookup().type_name(ty.oid);
    // These two methods are served by an ordered index, except on shapes.
    if matches!(method, IndexMethod::SpGist | IndexMethod::Brin)
        && ty.capabilities().key.is_none()
        && !ty.is_geometric()
    {
        return Err(SqlError::not_supported(format!("a {} index on type {type_name}", method.name())));
    }
    let class = part.operator_class.and_then(OperatorClass::by_oid);
    if !ty.collation.is_deterministic() {
        check_nondeterministic(method, class)?;
    }
    if let Some(class) = class {
        if class.accepts(ty) {
            return Ok(());
        }
        let message = format!("operator class \"{}\" does not accept data type {type_name}", class.name);
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let has_default =
        |method| OperatorClass::default_for(method, ty).is_some_and(|class| is_installed(editor, class.extension));
    if has_default(method) || (extends_to_btree_types(editor, method) && has_default(IndexMethod::BTree)) {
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

/// Makes a key part compare values as its operator class does, by a cast to the type of the class. That matters only for
/// a key that enforces a constraint or routes rows. `part` must be the last one that `expressions` has a value for.
pub fn compare_by_class(
    editor: &Editor<'_>,
    table: &TableDescriptor,
    part: IndexColumn,
    expressions: &mut Vec<StoredExpr>,
) -> SqlResult<IndexColumn> {
    let Some(class) = part.operator_class.and_then(OperatorClass::by_oid) else { return Ok(part) };
    let expression = part.column.expression_position().map(|position| &expressions[position]);
    let ty = table.key_type(&part, expression);
    if class.name == "record_image_ops"
        && editor
            .lookup()
            .definitions()
            .columns(ty)
            .is_some_and(|fields| !fields.iter().all(|(_, ty)| keys::restores(*ty)))
    {
        return Err(SqlError::not_supported("record_image_ops in a key whose equal values can differ in their bytes"));
    }
    let Some(input) = class.foreign_type(ty) else { return Ok(part) };
    let value = match expression {
        Some(stored) => stored.to_expr()?,
        None => Expr::Column { index: ColumnReference { column: part.column, is_new: false }.index(), ty },
    };
    let position = part.column.expression_position().unwrap_or(expressions.len());
    let cast = Expr::Cast { arg: Box::new(value), method: CastMethod::Relabel, ty: input, explicit: false };
    expressions.truncate(position);
    expressions.push(StoredExpr::new(cast));
    Ok(IndexColumn { column: ColumnId::of_expression(position), ..part })
}

/// Fails unless the key of a vector index has a fixed number of dimensions, within the limit.
pub fn check_dimensions(method: IndexMethod, ty: SqlType) -> SqlResult<()> {
    const DIMENSIONS_MAX: i32 = 4096;
    if ty.base() == SqlType::VARBIT {
        return Err(SqlError::not_supported(format!("a {} index on type bit varying", method.name())));
    }
    if ty.typmod < 1 {
        return Err(SqlError::invalid_parameter("column does not have dimensions"));
    }
    if ty.typmod > DIMENSIONS_MAX {
        let message = format!("column cannot have more than {DIMENSIONS_MAX} dimensions for {} index", method.name());
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

/// These indexes find values by their bytes.
fn check_nondeterministic(method: IndexMethod, class: Option<&OperatorClass>) -> SqlResult<()> {
    let what = match class {
        Some(class) if class.name.ends_with("_pattern_ops") || class.name.ends_with("_trgm_ops") => {
            format!("operator class \"{}\"", class.name)
        }
        _ if method == IndexMethod::Gin => "access method \"gin\"".to_owned(),
        _ => return Ok(()),
    };
    let message = format!("nondeterministic collations are not supported for {what}");
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

/// The extensions `btree_gin` and `btree_gist` extend their methods to the types that a B-tree can index.
fn extends_to_btree_types(editor: &Editor<'_>, method: IndexMethod) -> bool {
    match method {
        IndexMethod::Gin => is_installed(editor, Some("btree_gin")),
        IndexMethod::Gist => is_installed(editor, Some("btree_gist")),
        _ => false,
    }
}

/// True for the class that one of those extensions has for the type, such as `gist_int4_ops`. It is always the default.
fn is_class_of_btree_type(editor: &Editor<'_>, method: IndexMethod, name: &str, ty: SqlType) -> bool {
    let name = if method == IndexMethod::Gist { name.strip_prefix("gist_") } else { Some(name) };
    let class = name.and_then(|name| OperatorClass::named(IndexMethod::BTree, name));
    extends_to_btree_types(editor, method) && class.is_some_and(|class| class.accepts(ty))
}

/// The options set the sizes of GiST's summaries. They have no effect, because no index stores summaries.
fn check_class_options(class: &OperatorClass, settings: &[Setting]) -> SqlResult<()> {
    let (known, most) = match (class.method, class.name) {
        _ if settings.is_empty() => return Ok(()),
        (IndexMethod::Gist, "gist__int_ops") => ("numranges", 252),
        (
            IndexMethod::Gist,
            "gist_trgm_ops" | "gist_hstore_ops" | "tsvector_ops" | "gist_ltree_ops" | "gist__ltree_ops"
            | "gist__intbig_ops",
        ) => ("siglen", 2024),
        _ => return Err(SqlError::not_supported(format!("an option of operator class \"{}\"", class.name))),
    };
    settings.iter().try_for_each(|setting| {
        let name = setting.name.as_str();
        options::check_value(name, &options::value_of(setting), (name == known).then_some(Values::Integer(1, most)))
    })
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
    const COMMUTATIVE: [&str; 5] = ["=", "~=", "<>", "&&", "-|-"];
    let extension_of = |ty: Oid| SqlType::from(ty).entry().and_then(|entry| entry.extension);
    let resolve = |(part, name): (&IndexColumn, &&OperatorName)| {
        let ty = key_type(table, &index.expressions, part).oid;
        let (schema, symbol) = (name.schema.as_ref().map(Name::as_str), name.symbol.as_str());
        let found = Resolver::new(&editor.lookup().definitions()).operator(schema, symbol, Some(ty), ty)?.operator;
        let shown = format!("{symbol}({0},{0})", editor.lookup().type_name(found.right));
        if !COMMUTATIVE.contains(&symbol) {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("operator {shown} is not commutative"))
                .with_detail("Only commutative operators can be used in exclusion constraints."));
        }
        let is_member = match symbol {
            _ if SqlType::from(ty).is_geometric() => matches!(symbol, "&&" | "~="),
            "=" if found.right == SqlType::ANYARRAY.oid => true,
            // The keys of `citext` are equal in more cases than its values are as `text`.
            "=" => extension_of(ty).is_none() || extension_of(ty) == extension_of(found.right),
            _ => matches!(index.method, IndexMethod::Gist | IndexMethod::SpGist),
        };
        let class = OperatorClass::default_for(index.method, ty.into()).filter(|_| symbol != "<>");
        let is_of_class =
            class.zip(types::operators::by_oid(found.oid)).is_some_and(|(it, op)| it.extension == op.extension);
        // The equality of an extension's type is that of its keys. A user's operator can mean anything.
        let is_key_equality = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash)
            && types::operators::by_oid(found.oid).is_some();
        if !is_member || (ObjectId::of_operator(found.oid).is_some() && !is_key_equality && !is_of_class) {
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

/// The type of one part of an index key or partition key.
pub fn key_type(table: &TableDescriptor, expressions: &[StoredExpr], part: &IndexColumn) -> SqlType {
    let ty = match part.column.expression_position() {
        Some(position) => expressions[position].ty(),
        None => table.column(part.column).expect("a key's columns are the table's").ty,
    };
    part.collation.map_or(ty, |oid| ty.with_collation(Collation::from_oid(oid)))
}
