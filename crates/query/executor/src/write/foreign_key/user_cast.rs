//! Foreign keys between types that only a user-defined cast makes comparable.
//!
//! Such a cast may map any references to one parent key. So references are not compared with each other, and no index finds the
//! children of a parent.

use catalog::{Catalog, SearchPath, Table};
use functions::Expr;
use functions::resolve::{Coercion, Resolver};
use planner::bind::{Environment, bind_conversion};
use sqlstate::{SqlError, SqlResult};
use types::casts::CastContext;
use types::{BuiltIn, Datum, Definitions, Oid, SqlType};

use crate::Context;
use crate::write::plan::UserCast;

/// False if the referenced column's index compares the two types, or if a built-in cast implicitly converts the referencing one.
pub fn needs_user_cast(child: SqlType, parent: SqlType) -> bool {
    const FAMILIES: [&[SqlType]; 5] = [
        &[SqlType::INT2, SqlType::INT4, SqlType::INT8],
        &[SqlType::FLOAT4, SqlType::FLOAT8],
        &[SqlType::DATE, SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ],
        &[SqlType::INET, SqlType::CIDR],
        &[SqlType::NAME, SqlType::VARCHAR],
    ];
    !Resolver::new(&BuiltIn).can_coerce(child.oid, parent.oid, CastContext::Implicit)
        && !FAMILIES.iter().any(|family| family.contains(&child.base()) && family.contains(&parent.base()))
}

impl UserCast {
    /// A foreign key does not depend on its cast. As in PostgreSQL, it fails when it needs one that has been dropped.
    pub(super) fn new(catalog: &Catalog, database: Oid, child: SqlType, parent: SqlType) -> UserCast {
        let path = SearchPath::empty(database);
        let definitions = catalog.definitions(&path);
        let coercion =
            |from: SqlType, to: SqlType, context| Resolver::new(&definitions).coercion(from.oid, to.oid, context);
        let bind = |from: SqlType, to: SqlType| -> SqlResult<Expr> {
            // The body of a function needs the search path of the session.
            let mut conversion = bind_conversion(from, to, Environment::new(catalog, &path, "").without_inlining())?;
            catalog.guard_builtin_calls(database, &mut conversion);
            Ok(conversion)
        };
        let missing = |state, from: SqlType, to: SqlType| {
            let [from, to] = [from, to].map(|ty| definitions.describe_type(ty.oid));
            Err(SqlError::new(state, format!("a foreign key cannot cast type {from} to {to}")))
        };
        let forward = coercion(child, parent, CastContext::Implicit);
        let to_parent = match forward {
            Some(_) => bind(child, parent.base()),
            None => missing(sqlstate::CANNOT_COERCE, child, parent),
        };
        // Without a cast, the way back is through the text form, which need not reverse a function.
        let to_child = match (forward, coercion(parent, child, CastContext::Assignment)) {
            (Some(Coercion::Call(_)), None) => missing(sqlstate::DATATYPE_MISMATCH, parent, child),
            _ => bind(parent, child),
        };
        UserCast { to_parent, to_child }
    }
}

/// Applies one direction of a [`UserCast`] as the owner of the referencing table, who has chosen it.
pub(super) async fn convert(ctx: &Context, child: &Table, cast: &SqlResult<Expr>, value: &Datum) -> SqlResult<Datum> {
    let cast = cast.as_ref().map_err(SqlError::clone)?;
    let _as_owner = ctx.session()?.run_as(ctx.shared.catalog.owner_of_code(child)?);
    let writes = ctx.txn().writes().count();
    let converted = ctx.value(cast, std::slice::from_ref(value)).await?;
    // A write could outdate the rows that the caller has read.
    if ctx.txn().writes().count() != writes {
        return Err(SqlError::not_supported("a write by the cast function of a foreign key"));
    }
    Ok(converted)
}
