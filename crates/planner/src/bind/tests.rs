//! Where errors point. What statements give is told in `crates/sql/tests` and `sql-tests/slt`.

use expr::{Oid, SqlType};

use super::{Bound, Environment, bind};
use catalog::SqlResult;
use catalog::testing;

const DATABASE: Oid = Oid(16_384);
const PUBLIC: Oid = Oid(2200);

/// Binds over a table `t (a int, b int, d date)`.
fn bound(source: &str) -> SqlResult<Bound> {
    let columns = [("a", SqlType::INT4), ("b", SqlType::INT4), ("d", SqlType::DATE)];
    let table = testing::table(Oid(16_400), PUBLIC, "t", &columns);
    let catalog = testing::catalog(DATABASE, &[(PUBLIC, "public")], vec![table]);
    let path = catalog.search_path(DATABASE, "root", &["public"]);
    let parsed = syntax::parse(source)?;
    let environment = Environment::new(&catalog, &path, source);
    bind(&parsed[0].statement, environment)
}

/// Each error points at what `^` stands in front of.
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
fn what_settings_decide_is_left_to_them() {
    for source in ["select '31/12/2020'::date", "select 'now'::timestamptz", "select interval '1' day"] {
        bound(source).unwrap();
    }
}
