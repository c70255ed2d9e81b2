//! `to_char`, `to_date`, `to_timestamp` and `to_number` against results recorded from PostgreSQL 15, and with
//! thousands of random templates against a server. `EXPR_CASES=n` sets the number of cases of each kind, and
//! `PROPTEST_RNG_SEED=n` the seed, as for all property tests.

use functions::{Call, FunctionEntry};
use types::{Datum, EvalContext, NoEnvironment, SqlType};

use crate::samples;
use crate::server::{Case, Random, differences, failure, guarded, quote, settings, shown};

/// Each line is `function | value | template | result`. An error is given by its SQLSTATE.
const EXAMPLES: &str = include_str!("formatting.txt");

#[test]
fn examples_are_answered_as_by_postgresql() {
    let settings = settings();
    let ctx = EvalContext::new(&settings, &NoEnvironment);
    let mut wrong = Vec::new();
    for line in EXAMPLES.lines() {
        let parts: Vec<&str> = line.split(" | ").collect();
        let [source, value, template, expected] = parts[..] else { panic!("an example has four parts: {line}") };
        let ours = formatted(function(source), value, template, &ctx);
        if ours != expected {
            wrong.push(format!("{line}\n  ours {ours}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn function(source: &str) -> &'static FunctionEntry {
    functions::all().iter().find(|entry| entry.source == source).expect("the function exists")
}

fn formatted(entry: &FunctionEntry, value: &str, template: &str, ctx: &EvalContext<'_>) -> String {
    guarded(|| {
        let (ty, result) = (SqlType::from(entry.args[0]), SqlType::from(entry.result));
        let value = match Datum::parse(value, ty, ctx) {
            Ok(value) => value,
            Err(error) => return failure(&error),
        };
        let call = Call::new(ctx, &[], result);
        shown(functions::call(entry.id, &call, &[&value, &Datum::text(template)]), result, ctx)
    })
}

fn case(source: &str, value: &str, template: &str, ctx: &EvalContext<'_>) -> Case {
    let entry = function(source);
    let sql = format!("{}({}::{}, {})", entry.name, quote(value), SqlType::from(entry.args[0]), quote(template));
    Case { name: source.to_owned(), sql, ours: formatted(entry, value, template, ctx) }
}

const DATETIME_PATTERNS: &[&str] = &[
    "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "CC", "DAY", "DDD", "DD", "DY", "Day", "Dy", "D", "FF1", "FF2", "FF3",
    "FF4", "FF5", "FF6", "HH24", "HH12", "HH", "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I", "J", "MI", "MM", "MONTH",
    "MON", "MS", "Month", "Mon", "OF", "P.M.", "PM", "Q", "RM", "SSSSS", "SSSS", "SS", "TZH", "TZM", "TZ", "US", "WW",
    "W", "Y,YYY", "YYYY", "YYY", "YY", "Y",
];

/// The patterns that are common in input templates.
const READ_PATTERNS: &[&str] = &[
    "YYYY", "MM", "DD", "HH24", "MI", "SS", "YYYY", "MM", "DD", "YY", "Mon", "MS", "US", "HH12", "AM", "TZH", "FF3",
    "Month", "DDD", "J", "BC", "IYYY", "IW", "ID", "CC", "RM", "Day", "TZM", "Y,YYY", "FX", "SSSS", "Q", "W", "WW",
    "D",
];

const SEPARATORS: &[&str] =
    &["-", " ", "/", ":", ".", ",", "", "", "", "", " \"at\" ", "T", "\"h\"", "  ", "\\\"", "x1"];

const NUMBER_PATTERNS: &[&str] = &[
    "9", "9", "9", "9", "99", "999", "0", "0", "00", ".", ".", "D", ",", "G", "FM", "S", "MI", "PL", "SG", "PR", "TH",
    "th", "V", "L", "RN", "rn", "EEEE", "B", " ", "\"x\"", "SP", "C", "é",
];

fn one<'a>(random: &mut Random, list: &[&'a str]) -> &'a str {
    list[random.below(list.len())]
}

fn datetime_template(random: &mut Random, patterns: &[&str]) -> String {
    let mut out = String::new();
    for _ in 0..=random.below(5) {
        out.push_str(match random.below(12) {
            0 | 1 => "FM",
            2 => "TM",
            _ => "",
        });
        let pattern = one(random, patterns);
        out.push_str(&if random.below(4) == 0 { pattern.to_lowercase() } else { pattern.to_owned() });
        out.push_str(match random.below(16) {
            0 => "TH",
            1 => "th",
            2 => "SP",
            _ => "",
        });
        out.push_str(one(random, SEPARATORS));
    }
    out
}

fn number_template(random: &mut Random) -> String {
    let count = 1 + random.below(8);
    let is_plain = random.below(2) == 0;
    // Most random templates are invalid.
    let patterns = if is_plain { &NUMBER_PATTERNS[..17] } else { NUMBER_PATTERNS };
    (0..count).map(|_| one(random, patterns)).collect()
}

/// A typing error: one character is added, removed or replaced.
fn mistyped(random: &mut Random, text: &str) -> String {
    let mut characters: Vec<char> = text.chars().collect();
    if characters.is_empty() || random.below(2) == 0 {
        return text.to_owned();
    }
    let at = random.below(characters.len());
    match random.below(4) {
        0 => drop(characters.remove(at)),
        1 => characters.insert(at, ' '),
        2 => characters[at] = one(random, &["1", "7", "0", "-", "+", "x", " "]).chars().next().unwrap(),
        _ => characters.truncate(at + 1),
    }
    characters.into_iter().collect()
}

fn written(case: &Case) -> Option<&str> {
    case.ours.strip_prefix('=')
}

fn datetime_cases(count: usize, random: &mut Random, ctx: &EvalContext<'_>) -> Vec<Case> {
    let kinds = [
        ("timestamp_to_char", SqlType::TIMESTAMP),
        ("timestamptz_to_char", SqlType::TIMESTAMPTZ),
        ("interval_to_char", SqlType::INTERVAL),
    ];
    let mut cases = Vec::new();
    for (source, ty) in kinds {
        let values = samples::of(ty).expect("the type has samples");
        cases.extend((0..count).map(|_| {
            let template = datetime_template(random, DATETIME_PATTERNS);
            case(source, one(random, values), &template, ctx)
        }));
    }
    let values = samples::of(SqlType::TIMESTAMP).expect("the type has samples");
    for source in ["to_date", "to_timestamp"] {
        for _ in 0..count {
            let template = datetime_template(random, READ_PATTERNS);
            let text = case("timestamp_to_char", one(random, values), &template, ctx);
            let text = mistyped(random, written(&text).unwrap_or("2024-02-29 13:14:15"));
            cases.push(case(source, &text, &template, ctx));
        }
    }
    cases
}

fn number_cases(count: usize, random: &mut Random, ctx: &EvalContext<'_>) -> Vec<Case> {
    let kinds = [
        ("int4_to_char", SqlType::INT4),
        ("int8_to_char", SqlType::INT8),
        ("numeric_to_char", SqlType::NUMERIC),
        ("float4_to_char", SqlType::FLOAT4),
        ("float8_to_char", SqlType::FLOAT8),
    ];
    const SMALL: &[&str] = &["0", "1", "-1", "7", "12", "-12", "113", "485", "-1234", "9999"];
    const BROKEN: &[&str] = &["0.1", "-0.1", "12.5", "-12.45", "148.5", "0.005", "99.995", "-0.45", "1234.5678"];
    let mut cases = Vec::new();
    for (source, ty) in kinds {
        let mut values = [SMALL, samples::of(ty).expect("the type has samples")].concat();
        if !matches!(ty, SqlType::INT4 | SqlType::INT8) {
            values.extend(BROKEN);
        }
        for _ in 0..count {
            let to_char = case(source, one(random, &values), &number_template(random), ctx);
            let text = mistyped(random, written(&to_char).unwrap_or("-12.34"));
            cases.push(to_char);
            cases.push(case("numeric_to_number", &text, &number_template(random), ctx));
        }
    }
    cases
}

#[test]
fn any_template_does_as_in_postgres() {
    let count = std::env::var("EXPR_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(2000);
    let seed = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|n| n.parse().ok()).unwrap_or(1);
    let settings = settings();
    let ctx = EvalContext::new(&settings, &NoEnvironment);
    let mut random = Random(seed);
    let mut cases = datetime_cases(count, &mut random, &ctx);
    cases.extend(number_cases(count, &mut random, &ctx));
    // In PostgreSQL 15 the thousands of a year wrap around.
    let overflows = |case: &Case, _: &str| case.ours == "!22008: value for \"Y,YYY\" in source string is out of range";
    // Before 15.20 it does not notice that `V` overflows an integer.
    let wraps = |case: &Case| case.name == "int4_to_char" && case.ours == "!22003: integer out of range";
    let is_before_15_20 = scratch_postgres::version() < (15, 20);
    // It cannot read TZ, OF and RN, as later versions do.
    let accepted = |case: &Case, theirs: &str| {
        overflows(case, theirs)
            || is_before_15_20 && wraps(case)
            || theirs.ends_with("is only supported in to_char")
            || theirs.ends_with("\"RN\" not supported for input")
    };
    assert_eq!(differences(&cases, accepted), 0, "they are listed above");
}
