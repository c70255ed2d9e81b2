//! The command line: usage errors, exit codes, signals and the operator verbs.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Output, Stdio};

use rustix::process::Signal;

use crate::process;

fn output(arguments: &[&str]) -> Output {
    process::command().args(arguments).env_remove("CAIRN_DATA").output().expect("the binary runs")
}

fn fails_with(arguments: &[&str], code: i32, part: &str) {
    let output = output(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {stderr}");
    assert!(stderr.contains(part), "{arguments:?} says {stderr:?}, which does not contain {part:?}");
}

#[test]
fn wrong_usage_is_2_and_failure_is_1() {
    fails_with(&["fly"], 2, "unrecognized subcommand");
    fails_with(&["start", "--data", "x", "--no-such-flag"], 2, "unexpected argument");
    fails_with(&["start"], 1, "--data is missing");
    fails_with(&["start", "--data", "x", "--join", "nowhere"], 1, "not HOST:PORT");
    fails_with(&["start", "--data", "x", "--locality", "eu"], 2, "\"eu\" is not KEY=VALUE, as in region=eu");
    fails_with(
        &["start", "--data", "x", "--sql-addr", "0.0.0.0:0", "--rpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"],
        1,
        "--insecure",
    );
    fails_with(&["sql", "postgresql://root@127.0.0.1:1/cairn", "-c", "select 1"], 1, "cannot connect to 127.0.0.1:1");
    fails_with(&["sql", "postgresql://root@127.0.0.1:1/cairn?sslmode=verify-full"], 1, "sslrootcert");
    fails_with(&["sql", "not a url"], 1, "is not a connection URL");
    fails_with(&["status", "--http-addr", "127.0.0.1:1"], 1, "no node answers");
}

#[test]
fn the_version_names_the_commit() {
    // This finds nothing if the sources are in no repository, or are not part of the one around them.
    let git = |arguments: &[&str]| std::process::Command::new("git").args(arguments).output().ok();
    let is_tracked = git(&["ls-files", "Cargo.toml"]).is_some_and(|output| !output.stdout.is_empty());
    let head = git(&["rev-parse", "--short=12", "HEAD"]).filter(|_| is_tracked);
    let commit = head.map_or("unknown commit".into(), |head| String::from_utf8(head.stdout).unwrap());
    let expected = format!("cairn {} ({})\n", env!("CARGO_PKG_VERSION"), commit.trim());
    assert_eq!(stdout_of(&["--version"]).replace("-dirty)", ")"), expected);
}

#[test]
fn a_workload_that_can_prove_nothing_is_refused() {
    let unreachable = "postgresql://root@127.0.0.1:1/cairn";
    for workload in ["bank", "shop", "append", "register"] {
        fails_with(&["workload", "run", workload, "--clients", "0"], 2, "0 is not in 1..");
        fails_with(&["workload", "run", workload, "--seconds", "0"], 2, "0 is not in 1..");
        fails_with(&["workload", "run", workload, "--seconds", "18446744073709551615"], 2, "is not in 1..");
        fails_with(&["workload", "run", workload, "nonsense"], 1, "\"nonsense\" is not a connection URL");
        fails_with(&["workload", "run", workload, unreachable], 1, "cannot connect to 127.0.0.1:1");
        fails_with(&["workload", "init", workload, unreachable], 1, "cannot connect to 127.0.0.1:1");
    }
    fails_with(&["workload", "init", "bank", "--accounts", "1"], 2, "1 is not in 2..");
    fails_with(&["node", "drain", "1", "--timeout", "18446744073709551615"], 2, "is not in 0..");
    fails_with(&["sim", "--seeds", "0"], 2, "0 is not in 1..");

    let (_folder, node) = process::temporary_node(&[]);
    fails_with(&["workload", "run", "bank", &node.url], 1, "the bank tables do not exist");
    fails_with(&["workload", "run", "shop", &node.url], 1, "the shop tables do not exist");
    fails_with(&["workload", "run", "append", &node.url], 1, "run `cairn workload init append` first");
    stdout_of(&["workload", "init", "bank", "--accounts", "2", &node.url]);
    stdout_of(&["sql", &node.url, "-c", "delete from bank_accounts where id = 1"]);
    fails_with(&["workload", "run", "bank", &node.url], 1, "at least two accounts");
}

#[test]
fn systemd_is_notified_of_readiness_and_shutdown() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let place = folder.path().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&place).expect("a socket can be made");
    systemd.set_read_timeout(Some(std::time::Duration::from_secs(60))).expect("a time-out can be set");
    let until = |part: &str| {
        let mut message = [0; 1024];
        loop {
            let length = systemd.recv(&mut message).unwrap_or_else(|error| panic!("never told {part}: {error}"));
            let text = String::from_utf8_lossy(&message[..length]).into_owned();
            if text.lines().any(|line| line == part) {
                return text;
            }
        }
    };
    let data = folder.path().join("node");
    let mut child = process::command()
        .args(["start", "--data", data.to_str().expect("a plain path")])
        .args(["--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"])
        .env("NOTIFY_SOCKET", &place)
        .stdout(std::process::Stdio::null())
        .spawn()
        .expect("the binary starts");
    let ready = until("READY=1");
    assert!(ready.contains("STATUS=Takes clients at 127.0.0.1:"), "{ready}");
    process::send(&child, Signal::TERM);
    until("STOPPING=1");
    assert_eq!(child.wait().expect("it can be waited for").code(), Some(0));
}

#[test]
fn the_shell_takes_only_the_kind_of_session_that_is_wanted() {
    let (_folder, node) = process::temporary_node(&[]);
    let separator = if node.url.contains('?') { '&' } else { '?' };
    let url = |kind: &str| format!("{}{separator}target_session_attrs={kind}", node.url);
    assert!(
        output(&["sql", &url("read-write"), "-c", "ALTER DATABASE cairn SET default_transaction_read_only = on"])
            .status
            .success()
    );
    assert!(output(&["sql", &url("read-only"), "-c", "SELECT 1"]).status.success());
    let refused = output(&["sql", &url("read-write"), "-c", "SELECT 1"]);
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("the session is read-only"));
}

#[test]
fn status_reports_a_lost_quorum_promptly() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = process::Node::start(&folder.path().join("1"), &[]);
    let join = ["--join", &first.rpc];
    let second = process::Node::start(&folder.path().join("2"), &join);
    let third = process::Node::start(&folder.path().join("3"), &join);
    let status = |format: &str| {
        let output = output(&["status", "--format", format, "--http-addr", &second.http]);
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    eventually_prints(
        &["status", "--http-addr", &second.http],
        "Healthy. Can lose 1 more node without losing data or availability.\n\nNodes\n",
    );
    assert_eq!(readiness(&second), 200);
    stdout_of(&["status", "--http-addr", &second.http]);
    drop((first, third));
    let begin = std::time::Instant::now();
    let printed = status("table");
    assert!(begin.elapsed().as_secs() < 3, "{:?}", begin.elapsed());
    assert!(
        printed.starts_with(
            "Unavailable: no answer from n1, n3, and 2 of 2 ranges have lost their quorum. Start 1 of these"
        ),
        "{printed}"
    );
    assert_eq!(printed.matches("| dead ").count(), 2, "{printed}");
    let json = status("json");
    assert!(json.contains("\"state\":\"dead\""), "{json}");
    assert_eq!(readiness(&second), 503);
}

/// The status code of `/health/ready`.
fn readiness(node: &process::Node) -> u16 {
    process::http(reqwest::Method::GET, &node.http, "/health/ready").0
}

#[test]
fn a_mistake_in_the_configuration_file_is_named() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let file = folder.path().join("cairn.toml");
    let path = file.to_str().expect("a plain path");
    // With this address the node cannot start, even if it overlooks the mistake.
    let arguments = ["start", "--in-memory", "--sql-addr", "127.0.0.1:none", "--config", path];
    for (text, message) in [
        ("no-jobs = true\ncache = 128", "cairn.toml, line 2: invalid type"),
        ("authentication-timeout = 0", "--authentication-timeout must be at least 1"),
        ("advertise-rpc = 'db1'", "\"db1\" in --advertise-rpc is not HOST:PORT"),
    ] {
        std::fs::write(&file, text).expect("the file can be written");
        fails_with(&arguments, 1, message);
    }
}

#[test]
fn an_empty_advertised_address_counts_as_none() {
    let (_folder, node) = process::temporary_node(&["--advertise-rpc=", "--advertise-sql="]);
    let addresses = process::psql(&node.url, "SELECT rpc_address, sql_address FROM cairn.nodes");
    assert!(addresses.trim().split('|').all(|address| address.starts_with("127.0.0.1:")), "{addresses}");
}

#[test]
fn a_variable_turns_off_what_the_configuration_file_turns_on() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let file = folder.path().join("cairn.toml");
    std::fs::write(&file, "in-memory = true\nsql-addr = '127.0.0.1:none'").expect("the file can be written");
    let mut command = process::command();
    command.env_clear().env("CAIRN_IN_MEMORY", "false").args(["start", "--config"]).arg(&file);
    let message = String::from_utf8(command.output().expect("the binary runs").stderr).expect("it is text");
    assert!(message.contains("--data is missing"), "{message}");
}

#[test]
fn sighup_reloads_the_configuration_file() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let file = folder.path().join("cairn.toml");
    std::fs::write(&file, "").expect("the file can be written");
    let mut child = process::command()
        .arg("start")
        .args([Path::new("--data"), &folder.path().join("node"), Path::new("--config"), &file])
        .args(["--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"])
        .args(["--range-load-max", "7"])
        .env_remove("CAIRN_LOG")
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut log = BufReader::new(child.stderr.take().expect("its log is piped")).lines().map_while(Result::ok);
    log.find(|line| line.contains("\"message\":\"ready\"")).expect("it becomes ready");
    let mut reload = |text: &str| {
        std::fs::write(&file, text).expect("the file can be written");
        process::send(&child, Signal::HUP);
        let mut logged = String::new();
        while !logged.contains("received SIGHUP") {
            logged += &log.next().expect("the node goes on");
        }
        logged
    };
    let changed = reload("snapshot-rate = '1KiB'\nrange-load-max = 9\ncache = '1GiB'");
    let invalid = reload("snapshot-rate = 'fast'");
    child.kill().expect("it still runs");
    child.wait().expect("it can be waited for");
    assert!(changed.contains(r#""setting":"snapshot-rate","value":1024"#), "{changed}");
    assert!(changed.contains(r#"only after a restart","setting":"cache""#), "{changed}");
    assert!(!changed.contains("range-load-max"), "the flag overrides the file: {changed}");
    assert!(invalid.contains("nothing changed"), "{invalid}");
}

#[test]
fn a_node_locks_its_directory_stops_cleanly_and_restarts() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let mut node = process::Node::start(folder.path(), &[]);
    let taken = ["start", "--data", folder.path().to_str().expect("a plain path")];
    let free = process::free_address();
    let mut addresses = vec!["--sql-addr", &node.sql, "--rpc-addr", &free, "--http-addr", "127.0.0.1:0"];
    fails_with(&[&taken[..], &addresses].concat(), 1, "cannot listen on");
    addresses[1] = "127.0.0.1:0";
    fails_with(&[&taken[..], &addresses].concat(), 1, "in use");
    let created = process::command()
        .args(["sql", &node.url, "-c", "create table t (a int primary key)", "-c", "insert into t values (7)"])
        .status();
    assert!(created.expect("the shell runs").success());
    assert_eq!(node.stop(), Some(0), "SIGTERM ends a node well");
    let again = process::Node::start(folder.path(), &[]);
    let rows = process::command().args(["sql", &again.url, "-c", "select a from t"]).output().expect("the shell runs");
    assert!(String::from_utf8_lossy(&rows.stdout).contains("7\n(1 row)"), "{rows:?}");
}

#[test]
fn garbage_on_every_port_is_harmless() {
    use std::io::{Read, Write};
    let (_folder, node) = process::temporary_node(&[]);
    for address in [&node.sql, &node.rpc, &node.http] {
        for garbage in
            [&[0xff_u8; 64][..], b"GET / HTTP/1.1\r\n\r\n", &[0x7f, 0xff, 0xff, 0xff, 0, 3, 0, 0], &[0, 0, 0, 4], &[]]
        {
            let mut stream = std::net::TcpStream::connect(address).expect("the port is open");
            // The other side may close at any byte.
            let _refused = stream.write_all(garbage);
            let _closed = stream.shutdown(std::net::Shutdown::Write);
            stream.set_read_timeout(Some(std::time::Duration::from_secs(5))).expect("a time-out can be set");
            let _answer = stream.read(&mut [0; 256]);
        }
    }
    let rows = process::command().args(["sql", &node.url, "-c", "select 1"]).output().expect("the shell runs");
    assert!(rows.status.success(), "{rows:?}");
}

#[test]
fn leadership_can_be_moved() {
    let folders: Vec<_> = (0..3).map(|_| tempfile::tempdir().expect("a folder can be made")).collect();
    let first = process::Node::start(folders[0].path(), &[]);
    let others = folders[1..].iter().map(|folder| process::Node::start(folder.path(), &["--join", &first.rpc]));
    let others: Vec<_> = others.collect();
    let ask = |sql: &str| {
        let output = output(&["sql", &others[0].url, "-c", sql]);
        (String::from_utf8_lossy(&output.stdout).into_owned(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let until = |query: &str, wanted: &str| {
        for _ in 0..300 {
            if ask(query).0.contains(wanted) {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        panic!("{query} did not come to {wanted}: {:?}", ask(query));
    };
    until("SELECT cardinality(voters) = 3 AS whole FROM cairn.ranges WHERE range_id = 2", " t\n");
    for to in [3, 1, 2] {
        // Leaders are also rebalanced automatically, so this one may not stay there for long.
        let is_there = || {
            ask("SELECT 'node ' || leader AS leader FROM cairn.ranges WHERE range_id = 2")
                .0
                .contains(&format!("node {to}\n"))
        };
        let comes = |_| {
            let (_, error) = ask(&format!("ALTER RANGE 2 MOVE LEADER TO {to}"));
            assert!(error.is_empty(), "{error}");
            (0..30).any(|_| {
                std::thread::sleep(std::time::Duration::from_millis(100));
                is_there()
            })
        };
        assert!((0..10).any(comes), "the leader does not come to node {to}");
    }
    let refused = |sql: &str, why: &str| assert!(ask(sql).1.contains(why), "{sql}: {:?}", ask(sql));
    refused("ALTER RANGE 99 MOVE LEADER TO 1", "range 99 does not exist");
    refused("ALTER RANGE 2 MOVE LEADER TO 9", "range 2 has no voter on node 9");
    refused("BEGIN; ALTER RANGE 2 MOVE LEADER TO 1", "cannot run inside a transaction block");
}

/// The standard output of a command that must succeed.
fn stdout_of(arguments: &[&str]) -> String {
    let output = output(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {stderr}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Repeats the command until its output contains `part`.
fn eventually_prints(arguments: &[&str], part: &str) {
    let begin = std::time::Instant::now();
    loop {
        let printed = String::from_utf8_lossy(&output(arguments).stdout).into_owned();
        if printed.contains(part) {
            return;
        }
        assert!(begin.elapsed().as_secs() < 30, "{arguments:?} goes on saying {printed:?}, without {part:?}");
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
}

#[test]
fn replicas_follow_the_placement_rules_of_their_tables() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = process::Node::start(&folder.path().join("1"), &["--locality", "region=us,zone=a"]);
    let join = |number: usize, locality: &str| {
        let arguments = ["--join", &first.rpc, "--locality", locality];
        process::Node::start(&folder.path().join(number.to_string()), &arguments)
    };
    let _others = ["region=us,zone=b", "region=eu,zone=a", "region=eu,zone=b", "region=eu,zone=c"]
        .iter()
        .enumerate()
        .map(|(at, locality)| join(at + 2, locality))
        .collect::<Vec<_>>();
    let url = first.url.as_str();
    eventually_prints(&["node", "ls", url], "region=eu,zone=c");
    eventually_prints(&["status", "--http-addr", &first.http], "region=us,zone=a");

    let wants_eu = "create table t (a int primary key) with (constraints = 'region=eu', leader_preference = 'zone=b')";
    stdout_of(&["sql", url, "-c", wants_eu, "-c", "insert into t select generate_series(1, 100)"]);
    let placed = "select 3 = any (voters) and 4 = any (voters) and 5 = any (voters) and cardinality(replicas) = 3
                  and leader = 4 and violation is null as there from cairn.ranges where table_name = 't'";
    eventually_prints(&["sql", url, "-c", placed], " t\n");
    stdout_of(&["sql", url, "-c", "alter table t set (constraints = 'region=us'), reset (leader_preference)"]);
    let violation = ["sql", url, "-c", "select violation from cairn.ranges where table_name = 't'"];
    eventually_prints(&violation, "only 2 live nodes match region=us, and 3 replicas are wanted");
    let options = ["sql", url, "-c", "select reloptions from pg_class where relname = 't'"];
    assert!(stdout_of(&options).contains("{constraints=region=us}"), "{}", stdout_of(&options));
    assert!(stdout_of(&["sql", url, "-c", "select count(*) from t"]).contains(" 100\n"));
}

#[test]
fn nodes_and_ranges_can_be_listed_and_moved() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = process::Node::start(&folder.path().join("1"), &[]);
    let join = ["--join", &first.rpc];
    let second = process::Node::start(&folder.path().join("2"), &join);
    let _third = process::Node::start(&folder.path().join("3"), &join);
    let url = first.url.as_str();
    stdout_of(&[
        "sql",
        url,
        "-c",
        "create table t (a int primary key)",
        "-c",
        "insert into t select generate_series(1, 100)",
    ]);
    let replicated = "select count(*) as whole from cairn.ranges where cardinality(voters) = 3";
    eventually_prints(&["sql", url, "-c", replicated], "2\n(1 row)");
    assert!(stdout_of(&["node", "ls", url]).contains("| live "), "{}", stdout_of(&["node", "ls", url]));

    stdout_of(&["range", "split", "2", url]);
    eventually_prints(&["range", "check", "--range", "2", url], "r2 is the same on n1, n2, n3");
    eventually_prints(&["sql", url, "-c", replicated], "3\n(1 row)");
    eventually_prints(&["range", "ls", url], "| t ");
    fails_with(&["range", "split", "1", url], 1, "the system range");
    fails_with(&["range", "split", "77", url], 1, "r77 does not exist");
    fails_with(&["range", "move", "2", "1", "3", url], 1, "n3 has a replica of r2 already");
    fails_with(&["range", "move", "2", "9", "3", url], 1, "n9 has no replica of r2 that votes");
    // At least one of the two moves the leader, wherever it was before.
    stdout_of(&["range", "move-leader", "2", "1", url]);
    stdout_of(&["range", "move-leader", "2", "3", url]);
    let leader = ["sql", url, "-c", "select leader from cairn.ranges where range_id = 2"];
    assert!(stdout_of(&leader).contains("3\n(1 row)"), "{}", stdout_of(&leader));

    let drained = stdout_of(&["node", "drain", "2", url]);
    assert!(drained.contains("node 2 is drained"), "{drained}");
    fails_with(&["sql", &second.url, "-c", "select 1"], 1, "the node is being drained (SQLSTATE 57P03)");
    assert!(stdout_of(&["node", "ls", url]).contains("| drained "), "{}", stdout_of(&["node", "ls", url]));
    stdout_of(&["node", "undrain", "2", url]);
    stdout_of(&["sql", &second.url, "-c", "select 1"]);
    eventually_prints(&["node", "ls", url], " 2 ");

    fails_with(&["node", "decommission", "3", "--timeout", "2", url], 1, "start one more");
    fails_with(&["node", "undrain", "3", url], 1, "n3 is being decommissioned");
    stdout_of(&["node", "recommission", "3", url]);
    let log = stdout_of(&["sql", url, "-c", "select action, reason from cairn.placement_log where range_id = 2"]);
    assert!(log.contains("split at") && log.contains("an operator moves it") && log.contains("promote"), "{log}");
    fails_with(&["sql", url, "-c", "call cairn.fly(1)"], 1, "a statement failed");
}

#[test]
fn decommission_waits_for_ranges_that_lack_voters() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = process::Node::start(&folder.path().join("1"), &[]);
    let join = |name: &str| process::Node::start(&folder.path().join(name), &["--join", &first.rpc]);
    let url = first.url.as_str();
    let _second = join("2");
    stdout_of(&["node", "decommission", "2", "--timeout", "30", url]);
    assert!(stdout_of(&["node", "undrain", "2", url]).contains("n2 is decommissioned, and stays so"));

    // Three nodes are to remain, but one of them is dead, so the first stays the only voter.
    drop(join("3"));
    eventually_prints(&["node", "ls", url], "| dead ");
    let _fourth = join("4");
    fails_with(&["node", "decommission", "2", "--timeout", "1", url], 1, "2 ranges are still short of a voter");

    let _fifth = join("5");
    stdout_of(&["node", "decommission", "3", "--timeout", "60", url]);
    let fewest = stdout_of(&["sql", url, "-c", "select min(cardinality(voters)) from cairn.ranges"]);
    assert!(fewest.contains("3\n(1 row)"), "{fewest}");
}
