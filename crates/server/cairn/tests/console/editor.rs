//! The SQL editor: its table browser, completion, export, plans and history.

use serde_json::{Value, json};

use super::MARKUP;
use crate::browser::{Browser, CONTROL, ENTER, TAB};
use crate::process::{psql, temporary_node};

const FIELD: &str = "sql-input >>> .cm-content";
const PROPOSAL: &str = "sql-input >>> .cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled) li";

const TABLES: &str = r#"CREATE TABLE customers (id int PRIMARY KEY, "Home ""City""" text);
    CREATE TABLE orders (id int PRIMARY KEY, customer int, total numeric(10,2));
    INSERT INTO customers VALUES (1, 'Oslo'), (2, 'Lima');
    INSERT INTO orders SELECT n, 1 + n % 2, n FROM generate_series(1, 1500) n;
    CREATE SCHEMA "Old Shop""#;

#[test]
fn the_editor_browses_completes_exports_explains_and_remembers() {
    let (_folder, node) = temporary_node(&[]);
    psql(&node.url, TABLES);
    let browser = Browser::start();
    let page = format!("http://{}/#/sql", node.http);
    browser.open(&page);
    browse_tables(&browser);
    complete(&browser);
    export(&browser);
    explain(&browser);
    assert_eq!(psql(&node.url, "SELECT count(*) FROM orders").trim(), "1500", "explaining changes no rows");
    recall(&browser, &page);
    browser.assert_no_errors();
}

fn browse_tables(browser: &Browser) {
    browser.click(".relation button", "orders");
    browser.sees(".relation li", "numeric(10,2)");
    write(browser, "SELECT ");
    browser.click(".relation li button", "total");
    browser.sees(FIELD, "SELECT total");

    run(browser, &format!(r#"CREATE TABLE "Old Shop"."""; {MARKUP}" AS SELECT 'found' AS "{MARKUP}""#));
    browser.click(".relation button", MARKUP);
    browser.sees(".relation li", MARKUP);
    browser.type_in(".panel input", "old shop");
    browser.click(".relation button", "Rows");
    browser.sees("td", "found");
    assert_eq!(browser.evaluate("return document.querySelectorAll('.relation').length"), 1);
    assert_eq!(browser.evaluate("return document.querySelectorAll('main img').length"), 0);
}

fn complete(browser: &Browser) {
    write(browser, "");
    for (typed, proposal) in [("SELE", "SELECT"), (" * FROM cust", "customers"), (" c WHERE c.ho", r#"Home "City""#)] {
        browser.press(typed);
        browser.sees(&format!("{PROPOSAL}:first-child"), proposal);
        browser.press(TAB);
    }
    browser.sees(FIELD, r#"SELECT * FROM customers c WHERE c."Home ""City""""#);
    browser.press(&format!(" = 'Lima'{CONTROL}{ENTER}"));
    browser.sees("td", "Lima");
}

fn export(browser: &Browser) {
    run(browser, r#"SELECT E'a,"b"\nc' AS "x,y", '' AS e, NULL AS e, -9007199254740993 AS n, true AS b, '=1+1' AS f"#);
    browser.sees("td", "=1+1");
    let save = |button: &str, file: &str| {
        browser.click(".aside button", button);
        browser.take_download(file)
    };
    let csv = "\"x,y\",e,e,n,b,f\n\"a,\"\"b\"\"\nc\",\"\",,-9007199254740993,t,=1+1\n";
    assert_eq!(save("CSV", "result.csv"), csv);
    assert_eq!(save("CSV for spreadsheets", "result.csv"), csv.replace('=', "'="));
    let row = json!({ "x,y": "a,\"b\"\nc", "e": "", "e_2": null, "n": -9007199254740993_i64, "b": true, "f": "=1+1" });
    assert_eq!(serde_json::from_str::<Value>(&save("JSON", "result.json")).unwrap(), json!([row]));

    run(browser, "TABLE orders");
    browser.sees("header", "The first 1,000 are shown");
    assert_eq!(save("CSV", "result.csv").lines().count(), 1 + 1500);
    run(browser, "SELECT repeat('x', 100) FROM generate_series(1, 100000); SELECT 'last', repeat('x ', 600000)");
    browser.sees("header", "A file has only the first");
    browser.sees("header", "Long values are truncated");
    browser.sees("td", "last");
}

fn explain(browser: &Browser) {
    let join = "SELECT count(*) FROM orders o JOIN customers c ON c.id = o.customer WHERE ';' = $$;$$ /* ; */";
    write(browser, &format!("DELETE FROM orders; {join}"));
    browser.click("button", "Explain");
    browser.sees(".operators > li > .operator", "Aggregate");
    browser.sees(".operators li li li .operator", "on orders");
    write(browser, "SELECT 1; DELETE FROM orders");
    browser.press(&format!("{CONTROL}a"));
    browser.click("button", "Explain");
    browser.sees("[role=alert]", "Select one statement");

    write(browser, "DELETE FROM orders WHERE id <= 700 -- not committed");
    browser.click("button", "Explain analyze");
    browser.sees(".operators > li > .operator", "Delete on orders");
    browser.sees(".operators li li .operator", "700 rows");
}

fn recall(browser: &Browser, page: &str) {
    for (text, selector, outcome) in [
        ("CREATE USER ann PASSWORD 'hunter2'", "h2", "CREATE ROLE"),
        ("ALTER USER ann PASWORD 'hunter2'", ".report", "42601"),
        ("SELECT 'postgresql://ann:hunter2@127.0.0.1/shop'", "td", "hunter2"),
        ("SELECT 6 * 7", "td", "42"),
    ] {
        run(browser, text);
        browser.sees(selector, outcome);
    }
    let stored = || browser.evaluate("return JSON.stringify([localStorage, sessionStorage])").to_string();
    assert!(stored().contains("6 * 7") && !stored().contains("hunter2"), "{}", stored());

    browser.open("about:blank");
    browser.open(page);
    browser.click(".panel button", "History");
    browser.click(".history li:first-child button", "SELECT 6 * 7");
    browser.press(&format!("{CONTROL}{ENTER}"));
    browser.sees("td", "42");
    browser.click(".panel button", "Clear");
    browser.sees(".panel", "No statements");
    assert!(!stored().contains("6 * 7"));
}

/// Replaces the editor's text by typing.
fn write(browser: &Browser, text: &str) {
    browser.click("sql-input", "");
    browser.press(&format!("{CONTROL}a"));
    browser.press(text);
}

pub fn run(browser: &Browser, text: &str) {
    write(browser, text);
    browser.press(&format!("{CONTROL}{ENTER}"));
}
