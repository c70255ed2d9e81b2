//! Tests of error positions, parameter slots and literal lifting. `sql-tests/slt` tests the results of statements.

use catalog::testing;
use planner::bind::{Bound, Environment, bind};
use sqlstate::SqlResult;
use types::{Datum, EvalContext, Oid, SqlType};

const DATABASE: Oid = Oid(16_384);
const PUBLIC: Oid = Oid(2200);

/// Binds over a table `t (a int, b int, d date)`.
fn bound_with(source: &str, configure: fn(Environment<'_>) -> Environment<'_>) -> SqlResult<Bound> {
    let columns = [("a", SqlType::INT4), ("b", SqlType::INT4), ("d", SqlType::DATE)];
    let table = testing::table(Oid(16_400), PUBLIC, "t", &columns);
    let catalog = testing::catalog(DATABASE, &[(PUBLIC, "public")], vec![table]);
    let path = catalog.search_path(DATABASE, "root", &["public"]);
    let parsed = syntax::parse(source)?;
    bind(&parsed[0].statement, configure(Environment::new(&catalog, &path, source)))
}

fn bound(source: &str) -> SqlResult<Bound> {
    bound_with(source, |environment| environment)
}

/// `^` marks the position that each error must point at.
#[test]
fn errors_point_at_what_is_wrong() {
    for (state, marked) in [
        // Grouping.
        ("42803", "select ^a, count(*) from t"),
        ("42803", "select sum(a) + ^a from t"),
        ("42803", "select a + 1, ^a from t group by a + 1"),
        ("42803", "select ^*, count(*) from t where a = 1"),
        ("42803", "select count(*) from t where b = 1 order by ^b"),
        ("42803", "select count(*) from t having ^a > 1"),
        ("42803", "select sum(^max(a)) from t"),
        ("42803", "select a from t where a = (select ^count(t.a) from t x limit 1)"),
        ("42803", "select * from t, lateral (select ^max(t.a)) x"),
        ("42803", "select grouping(^a) from t"),
        // Literals.
        ("22P02", "select ^'abc'::int"),
        ("22P02", "select ^'abc'::numeric(5, 2)"),
        ("22P02", "select a from t where a = ^'abc'"),
        ("22P02", "select a from t where a in (1, ^'abc')"),
        ("22P02", "insert into t values (1, ^'abc')"),
        ("22007", "select ^'foo'::date"),
        ("22007", "select interval ^'foo'"),
        ("22007", "select a from t where d > ^'foo'"),
        // Types that do not go together.
        ("42846", "select a^::date from t"),
        ("42804", "select coalesce(a, ^true) from t"),
        ("42804", "select 1, 2 union select 1, ^true"),
        ("42601", "select 1 union select ^1, 2"),
        ("42601", "select 1, 2 union (select ^a from t order by 1 limit 1)"),
    ] {
        let error = bound(&marked.replacen('^', "", 1)).unwrap_err();
        let expected = marked.find('^').map(|at| at as u32 + 1);
        assert_eq!((error.state(), error.0.position), (state, expected), "{marked}: {error}");
    }
}

#[test]
fn literals_that_depend_on_settings_are_read_at_run_time() {
    for source in ["select '31/12/2020'::date", "select 'now'::timestamptz", "select interval '1' day"] {
        bound(source).unwrap();
    }
}

#[test]
fn slots_follow_the_parameters() {
    assert_eq!(bound("select '$9'").unwrap().slots, 0);
    // The correlated column is bound before the first parameter is seen.
    let late = bound("select (select t.a), $1::int, $2::text from t").unwrap();
    assert_eq!((late.params, late.slots), (vec![SqlType::INT4, SqlType::TEXT], 3));
}

/// `^` marks each literal that must be lifted.
#[test]
fn only_literals_that_cannot_change_the_plan_are_lifted() {
    for marked in [
        "select a + 1 from t where a = ^2 and ^'2020-01-01' < d and b <> -^3 order by 1 limit 4",
        "select * from t where a in (^1, ^2) or b between ^3 and ^4 or a + 5 > ^6",
        "select a = 1 from t where 2 = 3 and d::text like '4%' group by a = 1 having count(*) > 5",
        "select (select 1 from t u where u.a = 2) from t where exists (select from t v where v.a = ^3)",
        "select * from t where tableoid = 't'::regclass",
        "insert into t values (^1, ^2 + ^3, ^'2020-01-01'::date)",
        "select * from t where a > ^1 * abs(^2) and d < current_date - ^3 and b = coalesce(4, 5) limit 6 offset ^7",
        "select * from (select * from t offset 1) u where array[a] @> array[^2, ^3 % ^4]",
        "update t set a = a + ^1, b = ^2 where b = ^3",
    ] {
        let source = marked.replace('^', "");
        let expected: Vec<u32> =
            marked.match_indices('^').zip(0..).map(|((at, _), before)| at as u32 - before).collect();
        let lifted = bound_with(&source, |environment| environment.lift_literals()).unwrap().lifted;
        let mut positions: Vec<u32> = lifted.iter().flat_map(|lifted| &lifted.literals).map(|it| it.at).collect();
        positions.sort_unstable();
        assert_eq!(positions, expected, "{marked}");
    }
}

#[test]
fn a_lifted_literal_rejects_values_that_need_another_plan() {
    let source = "select * from t where a = -1 and b = '2'";
    let lifted = bound_with(source, |environment| environment.lift_literals()).unwrap().lifted;
    let value = |number: usize, text| lifted[number].value([text], &EvalContext::detached());
    assert!(matches!(value(0, "2147483648"), Some(Datum::Int4(i32::MIN))));
    assert!(matches!(value(1, "7"), Some(Datum::Int4(7))));
    assert!(value(0, "2147483649").is_none() && value(0, "1.5").is_none() && value(1, "x").is_none());
}

#[test]
fn void_parameters_are_not_arguments() {
    const TYPES: [Oid; 2] = [SqlType::VOID.oid, SqlType::INT4.oid];
    let bound = bound_with("select * from abs($1, $2)", |environment| environment.with_param_types(&TYPES)).unwrap();
    assert_eq!(bound.params, [SqlType::VOID, SqlType::INT4]);
}
