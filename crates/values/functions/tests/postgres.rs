//! The native functions, operators and casts against a PostgreSQL 15 server, over the same values. A function is called only if
//! `samples` has values for the types of all its arguments.
//!
//! `EXPR_CASES=n` sets how many combinations of values each function is tried with, and `EXPR_ONLY=name` compares only
//! the functions of one name.

use functions::resolve::{Coercion, Resolver};
use functions::{Call, Expr, FunctionEntry, FunctionKind};
use sqlstate::SqlResult;
use types::casts::CastContext;
use types::{BuiltIn, CastMethod, Datum, EvalContext, NoEnvironment, SqlType, operators};

use crate::samples;
use crate::server::{Case, EXTENSIONS, Random, differences, failure, guarded, quote, settings, shown};

fn literal(value: Option<&str>, ty: SqlType) -> String {
    // `character` alone would mean character(1).
    let ty = if ty == SqlType::BPCHAR { "bpchar".to_owned() } else { ty.to_string() };
    match value {
        Some(text) => format!(
            "{}::{}",
            if text.contains('\\') { format!("E{}", quote(&text.replace('\\', "\\\\"))) } else { quote(text) },
            ty
        ),
        None => format!("NULL::{ty}"),
    }
}

/// Values of a type, NULL among them.
fn pool(ty: SqlType) -> Option<Vec<Option<&'static str>>> {
    let values = samples::of(ty)?;
    Some(values.iter().map(|text| Some(*text)).chain([None]).collect())
}

/// Types for the arguments of a polymorphic function, all choices at once.
fn concrete(args: &[types::Oid]) -> Vec<Vec<SqlType>> {
    use SqlType as T;
    let choices: &[(T, T)] = &[
        (T::INT4, T::INT4_ARRAY),
        (T::TEXT, T::TEXT_ARRAY),
        (T::NUMERIC, T::NUMERIC_ARRAY),
        (T::TIMESTAMP, T::TIMESTAMP_ARRAY),
    ];
    let is_poly = |oid: &types::Oid| {
        let ty = T::from(*oid);
        matches!(
            ty,
            T::ANYELEMENT
                | T::ANYARRAY
                | T::ANYNONARRAY
                | T::ANYCOMPATIBLE
                | T::ANYCOMPATIBLEARRAY
                | T::ANYCOMPATIBLENONARRAY
                | T::ANY
        )
    };
    if !args.iter().any(is_poly) {
        return vec![args.iter().map(|oid| T::from(*oid)).collect()];
    }
    let with = |(element, array): &(T, T)| {
        let of = |oid: &types::Oid| match T::from(*oid) {
            T::ANYARRAY | T::ANYCOMPATIBLEARRAY => *array,
            T::ANYELEMENT | T::ANYNONARRAY | T::ANYCOMPATIBLE | T::ANYCOMPATIBLENONARRAY | T::ANY => *element,
            ty => ty,
        };
        args.iter().map(of).collect()
    };
    choices.iter().map(with).collect()
}

fn result_type(declared: types::Oid, args: &[SqlType], declared_args: &[types::Oid]) -> SqlType {
    let result = SqlType::from(declared);
    let element = declared_args.iter().zip(args).find_map(|(declared, actual)| match SqlType::from(*declared) {
        SqlType::ANYELEMENT | SqlType::ANYCOMPATIBLE | SqlType::ANYNONARRAY => Some(*actual),
        SqlType::ANYARRAY | SqlType::ANYCOMPATIBLEARRAY => actual.element(),
        _ => None,
    });
    match (result, element) {
        (SqlType::ANYELEMENT | SqlType::ANYCOMPATIBLE | SqlType::ANYNONARRAY, Some(element)) => element,
        (SqlType::ANYARRAY | SqlType::ANYCOMPATIBLEARRAY, Some(element)) => element.array().unwrap(),
        _ => result,
    }
}

fn function_cases(
    entry: &FunctionEntry,
    count: usize,
    ctx: &EvalContext<'_>,
    random: &mut Random,
    cases: &mut Vec<Case>,
) {
    let operator = operators::all().iter().find(|op| op.function == entry.id);
    let schema = if entry.extension.is_some() { "public" } else { "pg_catalog" };
    for types in concrete(&entry.args) {
        let Some(pools) = types.iter().map(|ty| pool(*ty)).collect::<Option<Vec<_>>>() else { return };
        let combinations: usize = pools.iter().map(Vec::len).product();
        let result = result_type(entry.result, &types, &entry.args);
        for number in 0..count.min(combinations) {
            let mut rest = number;
            let mut choose = |pool: &Vec<Option<&'static str>>| {
                if combinations <= count {
                    let at = rest % pool.len();
                    rest /= pool.len();
                    return pool[at];
                }
                pool[random.below(pool.len())]
            };
            let values: Vec<Option<&str>> = pools.iter().map(&mut choose).collect();
            let literals: Vec<String> = values.iter().zip(&types).map(|(value, ty)| literal(*value, *ty)).collect();
            let sql = match (operator, &literals[..]) {
                (Some(op), [left, right]) if op.left.is_some() => {
                    format!("{left} OPERATOR({schema}.{}) {right}", op.name)
                }
                _ => format!("{schema}.\"{}\"({})", entry.name, literals.join(", ")),
            };
            let ours = guarded(|| {
                let parsed: SqlResult<Vec<Datum>> = values
                    .iter()
                    .zip(&types)
                    .map(|(value, ty)| value.map_or(Ok(Datum::Null), |text| Datum::parse(text, *ty, ctx)))
                    .collect();
                match parsed {
                    Ok(args) => {
                        let refs: Vec<&Datum> = args.iter().collect();
                        shown(functions::call(entry.id, &Call::new(ctx, &types, result), &refs), result, ctx)
                    }
                    Err(error) => failure(&error),
                }
            });
            cases.push(Case { name: format!("{} ({})", entry.name, entry.source), sql, ours });
        }
    }
}

/// Functions whose results depend on the clock, on randomness or on the session.
const NOT_COMPARED: &[&str] = &[
    "pg_typeof",
    // Values are stored in other formats.
    "pg_column_size",
    "format_type",
    "makeaclitem",
    "pg_collation_actual_version",
    "to_regclass",
    "text_regclass",
    "pg_client_encoding",
    "getdatabaseencoding",
    "row_to_json",
    // The time now, and letters beyond ASCII in the server's locale.
    "sql1386",
    "sql2059",
    "initcap",
    "upper",
    "lower",
    // Invalid names give NULL here.
    "to_regcollation",
    "to_regnamespace",
    "to_regoper",
    "to_regoperator",
    "to_regproc",
    "to_regprocedure",
    "to_regrole",
    "to_regtype",
    "PG_char_to_encoding",
    "pg_convert_from",
    "pg_convert_to",
    // Lengths that no type declares.
    "bpchar",
    "varchar",
    "numeric",
    "timestamp_scale",
    "timestamptz_scale",
    "time_scale",
    "timetz_scale",
    "interval_scale",
];

fn all_functions(count: usize, only: Option<&str>, ctx: &EvalContext<'_>) -> Vec<Case> {
    let (mut random, mut cases) = (Random(7), Vec::new());
    for entry in functions::all() {
        let compared = entry.kind == FunctionKind::Function
            && !entry.returns_set
            && functions::native(entry.id).is_some()
            && entry.volatility != functions::Volatility::Volatile
            && !NOT_COMPARED.contains(&entry.source)
            && !entry.args.is_empty()
            // PostgreSQL does not have Cairn's own functions.
            && entry.id.0 < 9900 && !types::procs::is_addition(entry.id)
            && entry.extension.is_none_or(|extension| EXTENSIONS.contains(&extension))
            && only.is_none_or(|only| entry.name == only || entry.source == only);
        // An SQL function's plan may fold what its text would not.
        if compared && !entry.args.contains(&SqlType::INTERNAL.oid) {
            function_cases(entry, count, ctx, &mut random, &mut cases);
        }
    }
    cases
}

fn all_casts(only: Option<&str>, ctx: &EvalContext<'_>) -> Vec<Case> {
    let mut cases = Vec::new();
    if only.is_some_and(|only| only != "cast") {
        return cases;
    }
    let typed = samples::types();
    for from in &typed {
        for to in typed.iter().chain(&samples::types_with_modifiers()) {
            let Some(Coercion::Cast(method)) =
                Resolver::new(&BuiltIn).coercion(from.oid, to.oid, CastContext::Explicit)
            else {
                continue;
            };
            if types::casts::find(from.oid, to.oid).is_some_and(types::casts::CastEntry::is_addition) {
                continue;
            }
            // A literal is read by the type's own input function.
            let method = if from.oid == to.oid { CastMethod::Relabel } else { method };
            for text in samples::of(*from).unwrap_or(&[]) {
                let target = if *to == SqlType::BPCHAR { "bpchar".to_owned() } else { to.to_string() };
                let sql = format!("{}::{target}", literal(Some(text), *from));
                let ours = guarded(|| match Datum::parse(text, *from, ctx) {
                    Ok(value) => {
                        let arg = Box::new(Expr::Const { value, ty: *from });
                        let cast = Expr::Cast { arg, method, ty: *to, explicit: true };
                        shown(cast.eval(&[], ctx), *to, ctx)
                    }
                    Err(error) => failure(&error),
                });
                cases.push(Case { name: format!("cast {from} to {to}"), sql, ours });
            }
        }
    }
    cases
}

/// Alternative spellings and invalid input.
fn all_inputs(only: Option<&str>, ctx: &EvalContext<'_>) -> Vec<Case> {
    let mut cases = Vec::new();
    if only.is_some_and(|only| only != "input") {
        return cases;
    }
    for (ty, texts) in samples::inputs().into_iter().chain(crate::module_samples::inputs()) {
        for text in texts {
            let sql = literal(Some(text), ty);
            let ours = guarded(|| shown(Datum::parse(text, ty, ctx), ty, ctx));
            cases.push(Case { name: format!("input {ty}"), sql, ours });
        }
    }
    cases
}

/// The signature of each function, as `\df` shows it.
fn all_signatures(only: Option<&str>) -> Vec<Case> {
    let shown = |text: Option<String>| text.map_or("NULL".to_owned(), |text| format!("={text}"));
    let of = |entry: &FunctionEntry| {
        let case = |function: &str, ours: Option<String>| Case {
            name: format!("signature {}", entry.name),
            sql: format!("pg_catalog.{function}({})", entry.id.0),
            ours: shown(ours),
        };
        [
            case("pg_get_function_arguments", Some(entry.arguments_text(true))),
            case("pg_get_function_identity_arguments", Some(entry.arguments_text(false))),
            case("pg_get_function_result", entry.result_text()),
        ]
    };
    let wanted = only.is_none_or(|only| only == "signature");
    // OIDs from 9000 on belong to extension functions, whose OIDs differ in PostgreSQL.
    functions::all()
        .iter()
        .filter(|entry| wanted && entry.id.0 < 9000 && !types::procs::is_addition(entry.id))
        .flat_map(of)
        .collect()
}

/// Intended differences.
fn accepted(case: &Case, theirs: &str) -> bool {
    let is = |name: &str| case.name.starts_with(name);
    // PostgreSQL overflows here without an error.
    let overflows = (is("int2_sum") || is("int4_sum")) && case.ours == "!22003: bigint out of range"
        || (is("right (") || is("index (")) && case.sql.contains("-2147483648");
    // It sends an arbitrary scale with an infinity, which every receiver ignores.
    let sends_infinity = is("numeric_send") && case.sql.contains("Infinity");
    // Minor releases add these.
    let is_newer = is("signature binary_upgrade_") && theirs == "NULL";
    // pgcrypto lowers the case of a name in its messages, and words the rejection of a bad message or option differently.
    let both_fail = case.ours.starts_with('!') && theirs.starts_with('!');
    let is_pgcrypto_error =
        both_fail && (is("pgp_") || case.ours.eq_ignore_ascii_case(theirs) && theirs.contains("Cannot use"));
    let is_des = case.ours == "!0A000: crypt with DES is not supported";
    // PostgreSQL 17 has infinite intervals. 18 names the arguments of these functions, and extracts weeks from intervals.
    let is_infinite = case.ours.ends_with("infinity") && (is("age") || theirs == "!22008: interval out of range")
        || theirs == "!22008: cannot subtract infinite timestamps";
    // PostgreSQL 16 and 17 added these input forms.
    let new_inputs = [
        ("'+infinity'::", "=infinity"),
        ("'infinity'::interval", "=infinity"),
        ("'0x10'::", "=16"),
        ("'1_000'::", "=1000"),
    ];
    let is_new_input =
        is("input ") && new_inputs.iter().any(|(sql, value)| case.sql.starts_with(sql) && case.ours == *value);
    if is_infinite
        || is_new_input
        || is("signature regexp_")
        || theirs == "!0A000: unit \"week\" not supported for type interval"
    {
        return true;
    }
    if overflows || sends_infinity || is_newer || is_pgcrypto_error || is_des {
        return true;
    }
    let number = |text: &str| text.strip_prefix('=').and_then(|text| text.parse::<f64>().ok());
    match (number(&case.ours), number(theirs)) {
        // Only the sign of a three-way comparison is significant.
        (Some(ours), Some(theirs)) if case.name.contains("cmp") => ours.signum() == theirs.signum() || ours == theirs,
        // The C library may differ in the last bit.
        (Some(ours), Some(theirs)) if ["cbrt", "acosh", "cotd"].iter().any(|name| case.name.contains(name)) => {
            (ours - theirs).abs() <= theirs.abs() * 1e-15
        }
        // In PostgreSQL intervals wrap around, and infinite timestamps have an age.
        _ => {
            let out_of_range =
                ["!22008: interval out of range", "!22008: timestamp out of range"].contains(&case.ours.as_str());
            let wraps = ["make_interval", "age", "timestamp_mi"].iter().any(|name| case.name.starts_with(name));
            // A byte that is no UTF-8; a bucket's number that overflows; digits that an inexact quotient rounds up.
            let not_kept = ["char (", "width_bucket"].iter().any(|name| case.name.starts_with(name));
            out_of_range && wraps || not_kept
        }
    }
}

#[test]
fn everything_is_as_in_postgres() {
    let count = std::env::var("EXPR_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(40);
    let only = std::env::var("EXPR_ONLY").ok();
    let settings = settings();
    let ctx = EvalContext::new(&settings, &NoEnvironment);
    let mut cases = all_functions(count, only.as_deref(), &ctx);
    cases.extend(all_casts(only.as_deref(), &ctx));
    cases.extend(all_inputs(only.as_deref(), &ctx));
    cases.extend(all_signatures(only.as_deref()));
    let wrong = differences(&cases, accepted);
    assert_eq!(wrong, 0, "they are listed above; types known: {}", types::all().len());
}
