//! The domains and helper functions of `information_schema`. Drivers use them in their own catalog queries.

use functions::Expr;
use types::{Collation, Datum, FunctionId, Oid, SqlType, UserTypeKind, user_type};

use super::INFORMATION_SCHEMA;
use crate::descriptor::*;

const INT4_GREATER_OR_EQUAL: FunctionId = FunctionId(150);
const TEXT_EQUAL: FunctionId = FunctionId(67);

/// The OIDs of the defining objects are PostgreSQL's.
pub(super) fn descriptors() -> Vec<Descriptor> {
    domains().into_iter().map(Descriptor::from).chain(functions().into_iter().map(Descriptor::from)).collect()
}

fn domains() -> [TypeDescriptor; 5] {
    let domain = |oid: u32, name: &str, base: SqlType, check: Option<(&str, Expr)>| {
        let check =
            check.map(|(name, condition)| CheckDescriptor::new(Oid(oid + 1), name, StoredExpr::of_value(condition)));
        let collation = base.is_collatable().then(|| Collation::C.oid());
        let definition =
            DomainDefinition { checks: check.into_iter().collect(), collation, ..DomainDefinition::new(base) };
        TypeDescriptor::new(
            user_type(UserTypeKind::Domain, Oid(oid)).oid,
            Oid(0),
            INFORMATION_SCHEMA,
            name,
            TypeDefinition::Domain(definition),
        )
    };
    let value = |ty| Expr::Column { index: 0, ty };
    let zero = Expr::Const { value: Datum::Int4(0), ty: SqlType::INT4 };
    let not_negative =
        Expr::Call { function: INT4_GREATER_OR_EQUAL, args: vec![value(SqlType::INT4), zero], ty: SqlType::BOOL };
    let list = ["YES", "NO"].map(|word| Expr::Const { value: Datum::text(word), ty: SqlType::TEXT }).into();
    let yes_or_no = Expr::InList { left: Box::new(value(SqlType::TEXT)), list, equals: TEXT_EQUAL, negated: false };
    [
        domain(13_221, "cardinal_number", SqlType::INT4, Some(("cardinal_number_domain_check", not_negative))),
        domain(13_224, "character_data", SqlType::VARCHAR, None),
        domain(13_226, "sql_identifier", SqlType::NAME, None),
        domain(13_232, "time_stamp", SqlType::TIMESTAMPTZ.with_typmod(2), None),
        domain(13_234, "yes_or_no", SqlType::VARCHAR.with_typmod(7), Some(("yes_or_no_check", yes_or_no))),
    ]
}

/// The functions of a type and its modifier: OID, name, result type and expression.
const OF_TYPE: [(u32, &str, SqlType, &str); 7] = [
    (
        13_212,
        "_pg_char_max_length",
        SqlType::INT4,
        "CASE WHEN $2 = -1 THEN NULL WHEN $1 IN (1042, 1043) THEN $2 - 4 WHEN $1 IN (1560, 1562) THEN $2 END",
    ),
    (
        13_213,
        "_pg_char_octet_length",
        SqlType::INT4,
        "CASE WHEN $1 NOT IN (25, 1042, 1043) THEN NULL WHEN $2 = -1 THEN 1 << 30 ELSE ($2 - 4) * 4 END",
    ),
    (
        13_215,
        "_pg_numeric_precision",
        SqlType::INT4,
        "CASE $1 WHEN 21 THEN 16 WHEN 23 THEN 32 WHEN 20 THEN 64 WHEN 700 THEN 24 WHEN 701 THEN 53 \
        WHEN 1700 THEN ((nullif($2, -1) - 4) >> 16) & 65535 END",
    ),
    (
        13_216,
        "_pg_numeric_precision_radix",
        SqlType::INT4,
        "CASE WHEN $1 IN (21, 23, 20, 700, 701) THEN 2 WHEN $1 = 1700 THEN 10 END",
    ),
    (
        13_217,
        "_pg_numeric_scale",
        SqlType::INT4,
        "CASE WHEN $1 IN (21, 23, 20) THEN 0 WHEN $1 = 1700 THEN (nullif($2, -1) - 4) & 65535 END",
    ),
    (
        13_218,
        "_pg_datetime_precision",
        SqlType::INT4,
        "CASE WHEN $1 = 1082 THEN 0 \
        WHEN $1 IN (1083, 1114, 1184, 1266, 1186) THEN coalesce(nullif($2 & 65535, 65535), 6) END",
    ),
    (
        13_219,
        "_pg_interval_type",
        SqlType::TEXT,
        "CASE WHEN $1 = 1186 \
        THEN pg_catalog.upper(substring(pg_catalog.format_type($1, $2) FROM '^interval[()0-9]* (.*)')) END",
    ),
];

fn functions() -> Vec<RoutineDescriptor> {
    let rows = [1249, 1247].map(|catalog| user_type(UserTypeKind::Composite, Oid(catalog)));
    let mut expand = function(
        13_208,
        "_pg_expandarray",
        &[SqlType::ANYARRAY],
        SqlType::RECORD,
        "$1[s], s - pg_catalog.array_lower($1, 1) + 1 FROM pg_catalog.generate_subscripts($1, 1) s",
    );
    expand.returns_set = true;
    expand.parameters.push(Parameter::new(Some("x"), ArgMode::Out, SqlType::ANYELEMENT.oid));
    expand.parameters.push(Parameter::new(Some("n"), ArgMode::Out, SqlType::INT4.oid));
    let position = function(
        13_209,
        "_pg_index_position",
        &[SqlType::OID, SqlType::INT2],
        SqlType::INT4,
        "n FROM pg_catalog.pg_index, information_schema._pg_expandarray(indkey) WHERE indexrelid = $1 AND x = $2",
    );
    let mut all = vec![
        expand,
        RoutineDescriptor { volatility: Volatility::Stable, ..position },
        function(
            13_210,
            "_pg_truetypid",
            &rows,
            SqlType::OID,
            "CASE WHEN ($2).typtype = 'd' THEN ($2).typbasetype ELSE ($1).atttypid END",
        ),
        function(
            13_211,
            "_pg_truetypmod",
            &rows,
            SqlType::INT4,
            "CASE WHEN ($2).typtype = 'd' THEN ($2).typtypmod ELSE ($1).atttypmod END",
        ),
    ];
    all.extend(
        OF_TYPE.map(|(oid, name, result, body)| function(oid, name, &[SqlType::OID, SqlType::INT4], result, body)),
    );
    all
}

/// `select` is the body after the keyword SELECT.
fn function(oid: u32, name: &str, args: &[SqlType], result: SqlType, select: &str) -> RoutineDescriptor {
    RoutineDescriptor {
        parameters: args.iter().map(|ty| Parameter::new(None, ArgMode::In, ty.oid)).collect(),
        volatility: Volatility::Immutable,
        strict: true,
        parallel: Parallel::Safe,
        source: format!("SELECT {select}"),
        ..RoutineDescriptor::new(Oid(oid), Oid(0), INFORMATION_SCHEMA, name, result.oid)
    }
}
