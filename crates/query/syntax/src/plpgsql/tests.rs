//! Tests of what the PL/pgSQL parser decides without running anything: extents of SQL, scopes and limits.

use super::*;

fn parsed(source: &str) -> SyntaxResult<Function> {
    let variables = vec![vec!["$1".to_owned(), "a".to_owned()]];
    parse(source, &Header { name: "f".into(), variables, result: ResultKind::Value, returns_set: false })
}

#[test]
fn embedded_sql_is_split_at_its_terminators() {
    let source = "begin select 1 into a from t; for i in 1..(a) by 2 loop perform f(i, 2); end loop; return $1; end";
    let function = parsed(source).unwrap();
    let texts: Vec<_> = function.fragments.iter().map(|fragment| fragment.text()).collect();
    assert_eq!(texts, ["select 1        from t", "1", "(a)", "2", "SELECT f(i, 2)", "$1"]);
}

#[test]
fn inner_declarations_hide_outer_ones_unless_qualified() {
    let function = parsed("<<b>> declare a int := a; begin return a; end").unwrap();
    let find = |fragment: usize, parts: &[&str]| {
        function.namespace.variable(function.fragments[fragment].scope, parts, |_| false)
    };
    assert_eq!(find(0, &["a"]), Some((0, 1)));
    assert_eq!(find(1, &["a"]), Some((2, 1)));
    assert_eq!(find(1, &["b", "a"]), Some((2, 2)));
    assert_eq!(find(1, &["f", "a"]), Some((0, 2)));
}

#[test]
fn nesting_is_limited() {
    assert_eq!(parsed(&"begin ".repeat(100_000)).unwrap_err().state(), sqlstate::STATEMENT_TOO_COMPLEX);
}
