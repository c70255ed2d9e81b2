//! `cairn demo`: what it promises, and that nothing of it is left, however it ends.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::process;
use crate::terminal::Terminal;

fn demo(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = process::command();
    command.arg("demo").args(arguments).env("TMPDIR", folder).env("HOME", folder);
    command
}

/// Processes that have their data in `folder`.
fn nodes(folder: &Path) -> usize {
    let name = folder.to_str().expect("a plain path");
    let processes = std::fs::read_dir("/proc").expect("it is there").flatten();
    let command_lines = processes.filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
    command_lines.filter(|line| line.contains("--data") && line.contains(name)).count()
}

#[track_caller]
fn until(what: &str, is_so: impl Fn() -> bool) {
    let begin = Instant::now();
    while !is_so() {
        assert!(begin.elapsed() < Duration::from_secs(60), "not in a minute: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// True when the last thread of a process has exited, even if its parent has not waited for it yet.
fn has_ended(pid: Pid) -> bool {
    let Ok(status) = std::fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    status.contains("State:\tZ") && status.contains("Threads:\t1\n")
}

#[track_caller]
fn leaves_nothing(folder: &Path) {
    assert_eq!(nodes(folder), 0, "nodes still run");
    let left: Vec<_> = std::fs::read_dir(folder).expect("it is there").flatten().map(|entry| entry.path()).collect();
    let left: Vec<_> = left.iter().filter(|path| !path.ends_with(".cairn_history")).collect();
    assert!(left.is_empty(), "{left:?}");
}

/// Demos take the same ports while they can, and look which are free before they do.
fn alone() -> std::fs::File {
    let lock = std::fs::File::create(std::env::temp_dir().join("cairn-demo-test.lock")).expect("it can be made");
    lock.lock().expect("it can be had");
    lock
}

#[test]
fn signals_take_everything_away() {
    let _others_wait = alone();
    for (signal, is_started) in
        [(Signal::INT, false), (Signal::TERM, false), (Signal::HUP, false), (Signal::INT, true), (Signal::TERM, true)]
    {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let mut command = demo(folder.path(), &["--nodes", "1", "--no-shell", "--no-traffic"]);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
        if is_started {
            let mut line = String::new();
            let stdout = child.stdout.as_mut().expect("its output is piped");
            std::io::BufRead::read_line(&mut std::io::BufReader::new(stdout), &mut line).expect("it speaks");
            assert!(line.starts_with("Cairn: 1 node"), "{line}");
        } else {
            until("the first node starts", || nodes(folder.path()) == 1);
        }
        process::send(&child, signal);
        let code = child.wait().expect("it can be waited for").code();
        assert_eq!(code, Some(if is_started { 0 } else { 1 }), "{signal:?}");
        leaves_nothing(folder.path());
    }
}

#[test]
fn nodes_end_with_a_killed_demo() {
    let _others_wait = alone();
    let folder = tempfile::tempdir().expect("a folder can be made");
    let mut command = demo(folder.path(), &["--nodes", "1", "--no-shell", "--no-traffic"]);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    until("the first node starts", || nodes(folder.path()) == 1);
    child.kill().expect("it runs");
    child.wait().expect("it can be waited for");
    until("its node ends", || nodes(folder.path()) == 0);
}

#[test]
fn the_shell_survives_a_lost_node_and_ctrl_c() {
    let _others_wait = alone();
    let folder = tempfile::tempdir().expect("a folder can be made");
    let mut terminal = Terminal::run(&mut demo(folder.path(), &["--no-traffic"]));
    let banner = terminal.wait_for("cairn=> ");
    terminal.type_in("select nothing\x03");
    terminal.wait_for("cairn=> ");
    terminal.type_in("select 'for' || 'ty';\r");
    terminal.wait_for("forty");
    terminal.type_in("select pg_sleep(100);\r");
    std::thread::sleep(Duration::from_secs(1));
    terminal.type_in("\x03");
    terminal.wait_for("canceling statement due to user request");

    let pid = banner.split("node 1  pid").nth(1).and_then(|rest| rest.split_whitespace().next());
    let pid = pid.and_then(|pid| Pid::from_raw(pid.parse().ok()?)).unwrap_or_else(|| panic!("no process in {banner}"));
    kill_process(pid, Signal::KILL).expect("the node runs");
    until("the node has closed its sockets", || has_ended(pid));
    terminal.type_in("select 'count ' || count(*) from customers;\r");
    terminal.wait_for("The connection was lost; connected again");
    terminal.wait_for("count 1000");
    // Before the line editor reads, the terminal keeps it for itself.
    terminal.wait_for("cairn=> ");
    terminal.type_in("\x04");
    terminal.wait_for("removing their data");
    assert_eq!(terminal.child.wait().expect("it can be waited for").code(), Some(0));
    leaves_nothing(folder.path());
}

/// A statement that waits until `condition` holds.
fn wait_until(condition: &str) -> String {
    format!("DO $$ BEGIN WHILE NOT ({condition}) LOOP PERFORM pg_sleep(0.1); COMMIT; END LOOP; END $$")
}

#[test]
fn the_shop_keeps_selling_while_the_shell_breaks_the_cluster() {
    let _others_wait = alone();
    let folder = tempfile::tempdir().expect("a folder can be made");
    let commands = [
        r"\demo kill 2",
        "CREATE TABLE before AS SELECT count(*) AS orders FROM orders",
        &wait_until("(SELECT count(*) FROM orders) > (TABLE before)"),
        r"\demo restart",
        r"\demo add",
        r"\demo partition 3",
        &wait_until("SELECT NOT live FROM cairn.nodes WHERE node_id = 3"),
        r"\demo heal",
        &wait_until("SELECT bool_and(live AND replicas > 0) FROM cairn.nodes"),
    ];
    let mut command = demo(folder.path(), &commands.map(|command| ["-c", command]).concat());
    let output = command.stderr(Stdio::inherit()).output().expect("it starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("Node 2 is back") && text.contains("cut off"), "{text}");
    leaves_nothing(folder.path());
}

#[test]
fn a_closed_terminal_ends_the_demo() {
    let _others_wait = alone();
    let folder = tempfile::tempdir().expect("a folder can be made");
    let mut terminal = Terminal::run(&mut demo(folder.path(), &["--nodes", "1", "--no-traffic"]));
    terminal.wait_for("cairn=> ");
    let mut child = terminal.hang_up();
    child.wait().expect("it can be waited for");
    leaves_nothing(folder.path());
}
