//! The console explains slowness, also after a restart.

use std::process::Command;
use std::time::Duration;

use crate::browser::Browser;
use crate::certs::eventually;
use crate::console::Client;
use crate::process::operator::Operator;
use crate::process::{Node, binary, command, psql};

const ORDERS: &str = "CREATE TABLE orders (id int PRIMARY KEY, customer int, is_paid bool);
    INSERT INTO orders SELECT n, n % 500, n % 2 = 0 FROM generate_series(1, 2000) n";
const SLOW: &str = "SELECT pg_sleep(0.05), 'classified' FROM orders WHERE customer = 7";

#[test]
fn an_index_is_suggested_and_the_history_survives_a_restart() {
    let mut operator = Operator::new();
    let (url, console) = (operator.node.url.clone(), format!("http://{}/", operator.node.http));
    for statement in [ORDERS, "ANALYZE orders", SLOW, "SELECT count(*) FROM orders WHERE is_paid"] {
        psql(&url, statement);
    }
    operator.fails_with("cairn sql -c 'INSERT INTO orders VALUES (1)'", "duplicate key");
    let fails_late = "SELECT 1 / length(pg_sleep(0.1)::text) FROM orders";
    operator.fails_with(&format!("cairn sql -c '{fails_late}'"), "division by zero");
    let browser = Browser::start();
    browser.open(&format!("{console}#/tables"));
    browser.click("td a", "orders");
    browser.sees("td", "PRIMARY KEY (id)");
    let index = "CREATE INDEX CONCURRENTLY ON public.orders (customer)";
    browser.sees("pre", index);
    psql(&url, index);
    browser.sees("td", "orders_customer_idx");
    let suggestions = "return document.querySelectorAll('main pre').length";
    eventually("no index is suggested, not even on the flag", || browser.evaluate(suggestions) == 0);

    browser.open("about:blank");
    operator.node.restart(&operator.folder.path().join("data"), &[]);
    browser.open(&console);
    find_the_slow_execution(&browser);
    browser.click("nav a", "Errors");
    browser.sees("td", "unique violation");
    browser.sees("td a", "INSERT INTO orders");
    browser.click("td a", "length(pg_sleep");
    browser.sees(".plan", "on orders");
    browser.click("nav a", "Events");
    browser.sees("td", "root on cairn: CREATE TABLE orders");
    browser.sees("td", "Node n1 has stopped.");
    browser.click("td a", "n1");
    browser.sees("h2", "Memory by budget");
    browser.assert_no_errors();
}

fn find_the_slow_execution(browser: &Browser) {
    browser.click("nav a", "Statements");
    browser.click("td a", "SELECT pg_sleep");
    browser.sees("h2", "Slow execution at");
    browser.sees(".plan", "on orders");
    assert_eq!(browser.evaluate("return document.body.innerText.includes('classified')"), false);
}

#[test]
fn status_fails_while_a_health_check_does() {
    let operator = Operator::new();
    let (url, status) = (&operator.node.url, format!("cairn status --http-addr {}", operator.node.http));
    psql(url, "BACKUP TO 'file:b'");
    psql(url, "RESTORE DATABASE cairn FROM 'file:b' WITH (detached)");
    eventually("the job has failed", || {
        operator.shell(&status).is_err_and(|it| it.contains("health checks fail: job"))
    });
    operator.prints(&format!("{status} --quorum-only"), "The restore job 2 has failed");
    psql(url, "CANCEL JOB 2");
    eventually("the failure is dismissed", || operator.shell(&status).is_ok());
}

/// `CAIRN_SLOW_AGO` is the age of the slow statement in seconds.
#[test]
#[ignore = "it takes ten minutes and needs an idle core; scripts/test-long runs it"]
fn a_saturated_node_a_slow_disk_and_an_old_statement_are_found_in_two_clicks() {
    let folder = tempfile::tempdir().unwrap();
    let library = folder.path().join("slow_sync.so");
    let compiled =
        Command::new("cc").args(["-shared", "-fPIC", "tests/slowness/slow_sync.c", "-o"]).arg(&library).status();
    assert!(compiled.unwrap().success());
    let (mut on_one_core, mut on_a_slow_disk) = (Command::new("taskset"), command());
    let core = rustix::thread::sched_getcpu();
    on_one_core.arg("--cpu-list").arg(core.to_string()).arg(binary());
    on_a_slow_disk.env("LD_PRELOAD", &library);
    let first = Node::start(&folder.path().join("1"), &[]);
    let second = Node::start_with(on_one_core, &folder.path().join("2"), &["--join", &first.rpc]);
    let _third = Node::start_with(on_a_slow_disk, &folder.path().join("3"), &["--join", &first.rpc]);
    psql(&first.url, ORDERS);
    psql(&second.url, SLOW);
    let _writer = Client::start(&first, r"UPDATE orders SET is_paid = NOT is_paid WHERE id = 1 \watch 0.5");
    std::thread::sleep(Duration::from_secs(std::env::var("CAIRN_SLOW_AGO").map_or(600, |it| it.parse().unwrap())));
    let _load = [(); 4].map(|()| Client::start(&second, "DO $$ BEGIN LOOP PERFORM md5('x'); END LOOP; END $$;"));

    let browser = Browser::start();
    browser.open(&format!("http://{}/", first.http));
    for (node, symptom, advice) in
        [(2, "saturated", "uses all its cores"), (3, "slow disk", "Syncs of the log are slow")]
    {
        browser.click(&format!("td a[href='#/nodes?id={node}']"), symptom);
        browser.sees(".note", advice);
        browser.click("nav a", "Overview");
    }
    find_the_slow_execution(&browser);
    browser.assert_no_errors();
}
