//! Hostile clients and damaged data directories: the node responds with the right SQLSTATE or exit code, keeps running,
//! and loses nothing. The cases that need TLS are in `tls.rs`.
//!
//! `scripts/hostile` runs these against a release build too, with the large ones that are ignored here.
//!
//! The tests start the binary that `CAIRN_UNDER_TEST` names, if it is set. TLS renegotiation has no test, because
//! rustls does not implement it.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::process;
use crate::process::{Node, temporary_node};
use crate::wire::{Replies, Wire, bind, execute, message, parse, startup, sync};

/// The node serves an ordinary client promptly.
#[track_caller]
fn assert_serves(node: &Node) {
    let begun = Instant::now();
    let replies = Wire::session(&node.sql).query("select 42");
    assert_eq!(replies.first.as_deref(), Some("42"), "{replies:?}");
    assert!(begun.elapsed() < Duration::from_secs(10), "a client had to wait {:?}", begun.elapsed());
}

/// Memory of the process in MiB.
fn resident(node: &Node) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/statm", node.child.id())).expect("the process lives");
    let pages: u64 = text.split(' ').nth(1).and_then(|pages| pages.parse().ok()).expect("statm has it");
    (pages * 4096) >> 20
}

/// The hundredths of a second for which the process has computed in user mode. Other programs do not add to them.
fn processor_ticks(node: &Node) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{}/stat", node.child.id())).expect("the process lives");
    text.rsplit_once(") ").and_then(|(_, fields)| fields.split(' ').nth(11)?.parse().ok()).expect("stat has it")
}

/// The allocator returns pages to the system some seconds after they were freed.
#[track_caller]
fn assert_memory_returns_to(node: &Node, before: u64, slack: u64) {
    let begun = Instant::now();
    while resident(node) > before + slack {
        let grown = resident(node);
        assert!(begun.elapsed() < Duration::from_secs(40), "{before} MiB before, {grown} MiB after");
        // The allocator releases pages when it is called.
        assert_serves(node);
        std::thread::sleep(Duration::from_millis(200));
    }
}

const LENGTHS: [i32; 8] = [i32::MIN, -1, 0, 1, 2, 3, 0x3fff_ffff + 6, i32::MAX];

#[test]
fn invalid_lengths_close_the_connection() {
    let (_folder, node) = temporary_node(&[]);
    for length in LENGTHS.into_iter().chain([4, 7, 10_001]) {
        let mut wire = Wire::connect(&node.sql);
        wire.send(&[&length.to_be_bytes()[..], &[0, 3, 0, 0]].concat());
        let replies = wire.until_ready();
        assert!(replies.closed && replies.state() == "08P01", "startup of {length} bytes: {replies:?}");
    }
    for kind in *b"QPBDECHSXdcfpF" {
        for length in LENGTHS {
            let mut wire = Wire::session(&node.sql);
            wire.send(&[&[kind][..], &length.to_be_bytes(), &[0; 16]].concat());
            let replies = wire.until_ready();
            assert!(
                replies.closed && replies.state() == "08P01",
                "{} of {length} bytes: {replies:?}",
                char::from(kind)
            );
        }
    }
    for kind in [0, b'Z', 0xff, b'\n'] {
        let mut wire = Wire::session(&node.sql);
        wire.message(kind, &[]);
        let replies = wire.until_ready();
        assert!(replies.closed && replies.state() == "08P01", "type {kind}: {replies:?}");
    }
    assert_serves(&node);
}

#[test]
fn startup_packets_are_handled_as_in_postgresql() {
    let (_folder, node) = temporary_node(&[]);
    let state = |bytes: &[u8]| {
        let mut wire = Wire::connect(&node.sql);
        wire.send(bytes);
        let replies = wire.until_ready();
        if replies.errors.is_empty() && !replies.closed { "ready".to_owned() } else { replies.state().to_owned() }
    };
    let long = "x".repeat(9_000);
    assert_eq!(state(&startup(b"user\0root\0database\0cairn\0\0")), "ready");
    assert_eq!(state(&startup(b"user\0root\0user\0root\0database\0cairn\0\0")), "ready");
    assert_eq!(state(&startup(b"user\0root\0database\0cairn\0_pq_.unheard\0of\0\0")), "ready");
    assert_eq!(state(&startup(b"user\0root\0database\0cairn\0no_such_setting\0x\0\0")), "42704");
    assert_eq!(state(&startup(b"database\0cairn\0\0")), "28000");
    assert_eq!(state(&startup(b"user\0\0database\0cairn\0\0")), "28000");
    assert_eq!(state(&startup(b"user\0-root\0database\0cairn\0\0")), "28000");
    assert_eq!(state(&startup(b"user\0root\0database\0-c\0\0")), "3D000");
    assert_eq!(state(&startup(format!("user\0root\0database\0{long}\0\0").as_bytes())), "3D000");
    assert_eq!(state(&startup(format!("user\0{long}\0database\0cairn\0\0").as_bytes())), "28000");
    assert_eq!(state(&startup(b"user\0ro\xffot\0database\0cairn\0\0")), "22021");
    assert_eq!(state(&startup(b"user\0root")), "08P01");
    let encryption = [0, 0, 0, 8, 4, 210, 22, 47];
    let asked = |times: usize| {
        let mut wire = Wire::connect(&node.sql);
        for _ in 0..times {
            wire.send(&encryption);
            std::thread::sleep(Duration::from_millis(50));
        }
        wire.is_closed_within(Duration::from_secs(10))
    };
    assert!(asked(2), "encryption may be asked for once");
    let mut wire = Wire::connect(&node.sql);
    wire.send(&[&encryption[..], &startup(b"user\0root\0database\0cairn\0\0")].concat());
    assert!(wire.is_closed_within(Duration::from_secs(10)), "bytes after an SSLRequest are an attack");
    for key in 0..2_000_u64 {
        Wire::connect(&node.sql).send(&[&[0, 0, 0, 16, 4, 210, 22, 46][..], &(key << 20).to_be_bytes()].concat());
    }
    assert_serves(&node);
}

/// Opens a connection that stalls in one of five ways.
fn stall(node: &Node, kind: usize) -> Wire {
    let mut wire = Wire::connect(if kind == 4 { &node.http } else { &node.sql });
    match kind {
        0 => {}
        1 => wire.send(&[&9_999_u32.to_be_bytes()[..], &[0, 3, 0, 0]].concat()),
        2 => wire.send(&[0, 0, 0, 8, 4, 210, 22, 47]),
        3 => wire.send(&[0]),
        _ => wire.send(b"GET / HTTP/1.1\r\nHost:"),
    }
    wire
}

#[test]
fn stalled_connections_block_no_client_and_are_closed_at_the_deadline() {
    let (_folder, node) = temporary_node(&["--authentication-timeout", "4"]);
    assert_serves(&node);
    let before = resident(&node);
    let begun = Instant::now();
    let mut stalled: Vec<(usize, Wire)> = (0..1_250).map(|at| (at % 5, stall(&node, at % 5))).collect();
    assert_serves(&node);
    assert!(resident(&node) < before + 100, "{before} MiB, then {} MiB", resident(&node));
    // One that sends a byte now and then has the same deadline.
    let (mut slow, connected) = (stall(&node, 1), Instant::now());
    while connected.elapsed() < Duration::from_secs(7) {
        slow.send(&[0]);
        std::thread::sleep(Duration::from_millis(700));
    }
    assert!(slow.is_closed_within(Duration::from_millis(500)), "a byte now and then does not move the deadline");
    for (kind, wire) in stalled.iter_mut().filter(|(kind, _)| *kind != 4) {
        assert!(wire.is_closed_within(Duration::from_secs(2)), "kind {kind} is still open after {:?}", begun.elapsed());
    }
    assert_serves(&node);
}

#[test]
fn a_claimed_gigabyte_takes_no_memory() {
    let (_folder, node) = temporary_node(&[]);
    assert_serves(&node);
    let before = resident(&node);
    let mut sessions: Vec<Wire> = (0..200).map(|_| Wire::session(&node.sql)).collect();
    for (at, wire) in sessions.iter_mut().enumerate() {
        wire.send(&[&[b"QPBd"[at % 4]][..], &0x3fff_ffff_u32.to_be_bytes(), b"ten bytes."].concat());
    }
    assert_serves(&node);
    assert!(resident(&node) < before + 100, "{before} MiB, then {} MiB", resident(&node));
}

#[track_caller]
fn is_one_of(what: &str, replies: &Replies, states: &[&str]) {
    assert!(!replies.closed && states.contains(&replies.state()), "{what}: {replies:?}");
}

#[test]
fn deeply_nested_statements_are_refused() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let around = |open: &str, middle: &str, close: &str, times: usize| {
        format!("select {}{middle}{}", open.repeat(times), close.repeat(times))
    };
    let deep = [
        ("parentheses", around("(", "1", ")", 100_000)),
        ("sum", around("", "1", "+1", 100_000)),
        ("sum to the right", around("1+(", "1", ")", 100_000)),
        ("not", around("not ", "true", "", 100_000)),
        ("minus", around("- ", "1", "", 100_000)),
        ("case", around("case when true then ", "1", " end", 10_000)),
        ("array", around("array[", "1", "]", 10_000)),
        ("row", around("row(", "1", ")", 10_000)),
        ("cast", around("", "1", "::int", 100_000)),
        ("is null", around("", "1", " is null", 100_000)),
        ("concatenation", around("", "'a'", "||'a'", 100_000)),
        ("function", around("abs(", "1", ")", 100_000)),
        ("subquery", around("(select ", "1", ")", 10_000)),
        ("exists", around("exists (select ", "1", ")", 10_000)),
        ("in", around("1 in (select ", "1", ")", 10_000)),
        ("from", format!("select * from {}(select 1){}", "(select * from ".repeat(10_000), " x)".repeat(10_000))),
        ("with", format!("{}select 1{}", "with x as (".repeat(10_000), ") select 1".repeat(10_000))),
        ("union all", format!("select 1{}", " union all select 1".repeat(10_000))),
        ("except", format!("select 1{}", " except select 1".repeat(10_000))),
        ("join", format!("select 1 from pg_class{}", " cross join pg_class".repeat(10_000))),
        ("at time zone", around("", "now()", " at time zone 'utc'", 100_000)),
        ("collate", around("", "'a'", " collate \"C\"", 100_000)),
        ("check", format!("create table t (a int check ({}a > 0{}))", "(".repeat(100_000), ")".repeat(100_000))),
        ("default", format!("create table t (a int default {}1)", "- ".repeat(100_000))),
        ("limit", format!("select 1 limit {}1", "- ".repeat(100_000))),
        ("values", format!("insert into t values ({}1{})", "(".repeat(100_000), ")".repeat(100_000))),
        ("json", format!("select '{}'::jsonb", "[".repeat(100_000))),
        ("json object", format!("select '{}'::json", "{\"a\":".repeat(100_000))),
    ];
    for (what, text) in deep {
        is_one_of(what, &wire.query(&text), &["54001", "54000"]);
    }
    let regular = format!("select 'a' ~ '{}a{}'", "(".repeat(100_000), ")".repeat(100_000));
    is_one_of("a regular expression", &wire.query(&regular), &["2201B"]);
    // Operators that PostgreSQL does not chain either.
    is_one_of("between", &wire.query(&around("", "1", " between 1 and 2", 100_000)), &["42601"]);
    // Chains of AND and OR are flat here: they need not be refused.
    let flat = [
        ("and", around("", "true", " and true", 100_000)),
        ("or", around("", "false", " or false", 100_000)),
        ("in list", format!("select 1 in (0{})", ", 0".repeat(100_000))),
        ("values", format!("values (0){}", ", (0)".repeat(50_000))),
    ];
    for (what, text) in flat {
        let replies = wire.query(&text);
        assert!(
            !replies.closed && (replies.errors.is_empty() || replies.state() == "54001"),
            "{what}: {:?}",
            replies.errors
        );
    }
    let replies = wire.query(&format!("select {}", vec!["1"; 10_000].join(", ")));
    is_one_of("ten thousand columns", &replies, &["54000", "54011"]);
    let columns: Vec<_> = (0..10_000).map(|at| format!("c{at} int")).collect();
    is_one_of("a table of them", &wire.query(&format!("create table wide ({})", columns.join(", "))), &["54011"]);
    // Numbers beyond what a numeric holds, and a deeply nested array literal.
    is_one_of("array literal", &wire.query(&format!("select '{}'::int[]", "{".repeat(10_000))), &["54000", "22P02"]);
    assert_serves(&node);
}

#[test]
fn memory_and_time_bombs_hit_a_limit() {
    let (_folder, node) = temporary_node(&[]);
    assert_serves(&node);
    let before = resident(&node);
    let mut wire = Wire::session(&node.sql);
    let bombs: &[(&str, &str, &[&str])] = &[
        ("repeat", "select repeat('x', 1073741824)", &["54000", "53200"]),
        ("repeat of repeat", "select repeat(repeat('x', 100000000), 100000000)", &["54000", "53200"]),
        ("lpad", "select lpad('x', 2147483647)", &["54000", "53200"]),
        ("rpad", "select rpad('x', 2147483647, 'yz')", &["54000", "53200"]),
        ("array_fill", "select array_fill(1, array[2147483647])", &["54000", "53200", "42883"]),
        ("array_fill of much", "select array_fill(1, array[100000, 100000])", &["54000", "53200", "42883"]),
        ("series", "select count(*) from generate_series(1, 1000000000000)", &["57014", "53200"]),
        ("series kept", "select array_agg(g) from generate_series(1, 1000000000000) g", &["57014", "53200"]),
        ("series sorted", "select g from generate_series(1, 1000000000000) g order by 1", &["57014", "53200"]),
        (
            "series in the select list",
            "select count(x) from (select generate_series(1, 1000000000000) x) y",
            &["57014", "53200"],
        ),
        (
            "text put together",
            "select string_agg(repeat('x', 10000000), '') from generate_series(1, 1000)",
            &["57014", "53200", "54000"],
        ),
        (
            "cross join",
            "select count(*) from generate_series(1, 100000) a, generate_series(1, 100000) b, generate_series(1, 100000) c",
            &["57014", "53200"],
        ),
        (
            "cross join sorted",
            "select a, b, c from generate_series(1, 100000) a, generate_series(1, 100000) b, generate_series(1, 1000) c order by c, b, a",
            &["57014", "53200"],
        ),
        (
            "recursion",
            "with recursive r(a) as (select 1 union all select a + 1 from r) select count(*) from r",
            &["57014", "53200"],
        ),
        (
            "recursion that doubles",
            "with recursive r(a) as (select 'x' union all select a || a from r) select count(*) from r",
            &["57014", "53200", "54000"],
        ),
        ("power", "select 10::numeric ^ 100000", &["", "22003", "57014"]),
        ("power of powers", "select (10::numeric ^ 100000) ^ 100000", &["22003", "57014"]),
        ("literal", "select 1e1000000", &["22003", "22P02"]),
        ("factorial", "select factorial(1000000)", &["22003", "57014", "42883"]),
        ("product", "select (10::numeric ^ 100000) * (10::numeric ^ 100000)", &["", "22003", "57014"]),
        ("exponential", "select exp(100000000::numeric)", &["22003", "57014"]),
        ("regular expression", "select repeat('a', 100000) ~ '(a*)*b'", &["", "57014", "54001", "2201B"]),
        ("back-references", "select repeat('a', 5000) ~ '^(a*)*\\1b'", &["", "57014", "54001", "2201B"]),
        ("repetitions", "select 'a' ~ '((((a{1,255}){1,255}){1,255}){1,255})'", &["", "57014", "54001", "2201B"]),
        (
            "replace",
            "select length(replace(repeat('a', 100000), 'a', repeat('b', 100000)))",
            &["54000", "53200", "57014"],
        ),
        ("interval", "select interval '1 day' * 1e300", &["22008", "22015"]),
        ("sleep", "select pg_sleep(100000)", &["57014"]),
    ];
    for (what, text, states) in bombs {
        // A timeout must not come before the limit that is under test. One that is ignored leaves the client without a
        // response, and that fails the test.
        let timeout = if states.contains(&"57014") { "1s" } else { "0" };
        assert!(wire.query(&format!("set statement_timeout = '{timeout}'")).errors.is_empty());
        let ticks = processor_ticks(&node);
        let replies = wire.query(text);
        is_one_of(what, &replies, states);
        let ticks = processor_ticks(&node) - ticks;
        assert!(ticks < 800, "{what} computed for {ticks} ticks: {replies:?}");
        let grown = resident(&node);
        assert!(grown < before + 1_200, "{what}: {before} MiB before, {grown} MiB after");
    }
    drop(wire);
    assert_serves(&node);
    assert_memory_returns_to(&node, before, 150);
}

#[test]
fn invalid_text_and_inconsistent_messages_are_errors() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    assert!(wire.query("create table t (a text)").errors.is_empty());
    let query = |wire: &mut Wire, text: &[u8]| {
        wire.message(b'Q', &[text, &[0]].concat());
        wire.until_ready()
    };
    let extended = |wire: &mut Wire, messages: &[Vec<u8>]| {
        wire.send(&messages.concat());
        wire.send(&sync());
        wire.until_ready()
    };
    is_one_of("a literal", &query(&mut wire, b"select 'a\xffb'"), &["22021"]);
    is_one_of("an overlong form", &query(&mut wire, b"select '\xc0\x80'"), &["22021"]);
    is_one_of("a surrogate", &query(&mut wire, b"select '\xed\xa0\x80'"), &["22021"]);
    is_one_of("an identifier", &query(&mut wire, b"select 1 as \"a\xe9\""), &["22021"]);
    is_one_of("an escape", &query(&mut wire, br"select E'\xff'"), &["22021"]);
    is_one_of("an escaped NUL", &query(&mut wire, br"select E'\000'"), &["22021", "22025"]);
    is_one_of("chr(0)", &query(&mut wire, b"select chr(0)"), &["54000"]);
    is_one_of("bytes as text", &query(&mut wire, br"select convert_from('\xff', 'UTF8')"), &["22021"]);
    let insert = parse("insert into t values ($1)", &[25]);
    for format in [0, 1] {
        for text in [&b"a\xffb"[..], b"a\0b"] {
            let replies = extended(&mut wire, &[insert.clone(), bind(&[format], &[Some(text)], &[]), execute()]);
            is_one_of("a parameter", &replies, &["22021"]);
        }
    }
    // What follows a NUL inside a Query message is not its text.
    is_one_of("text behind a NUL", &query(&mut wire, b"select 1\0drop table t"), &["08P01"]);
    assert_eq!(wire.query("select count(*) from t").first.as_deref(), Some("0"));

    let one = parse("select $1::int", &[]);
    let replies = extended(&mut wire, &[one.clone(), bind(&[], &[], &[])]);
    is_one_of("too few parameters", &replies, &["08P01"]);
    let replies = extended(&mut wire, &[one.clone(), bind(&[], &[Some(b"1"), Some(b"2")], &[])]);
    is_one_of("too many parameters", &replies, &["08P01"]);
    let replies = extended(&mut wire, &[one.clone(), bind(&[], &[Some(b"1")], &[0, 0]), execute()]);
    is_one_of("too many result formats", &replies, &["08P01"]);
    let replies = extended(&mut wire, &[one.clone(), bind(&[7], &[Some(b"1")], &[]), execute()]);
    is_one_of("an unknown format", &replies, &["22023"]);
    let replies = extended(&mut wire, &[one.clone(), bind(&[], &[Some(b"1")], &[7]), execute()]);
    is_one_of("an unknown result format", &replies, &["22023"]);
    let replies = extended(&mut wire, &[one.clone(), bind(&[1], &[Some(b"123")], &[]), execute()]);
    is_one_of("three bytes for an int", &replies, &["22P03", "08P01"]);
    let replies = extended(&mut wire, &[parse("select 1; select 2", &[])]);
    is_one_of("two statements", &replies, &["42601"]);
    let replies = extended(&mut wire, &[parse("select $65536", &[])]);
    is_one_of("parameter 65536", &replies, &["54000", "42P02", "08P01"]);
    let replies = extended(&mut wire, &[parse("select $99999999999999999999", &[])]);
    is_one_of("a parameter without end", &replies, &["54000", "42P02", "42601", "22003"]);
    let all: Vec<_> = (1..=65_535).map(|at| format!("${at}::int")).collect();
    let replies = extended(&mut wire, &[parse(&format!("select array[{}]", all.join(",")), &[])]);
    assert!(!replies.closed && replies.errors.is_empty(), "65,535 parameters are the limit: {:?}", replies.errors);
    for (what, message) in [
        ("a negative length of a parameter", message(b'B', &[0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xfe, 0, 0])),
        ("a parameter longer than its message", message(b'B', &[0, 0, 0, 0, 0, 1, 0x7f, 0xff, 0xff, 0xff, 0, 0])),
        ("more parameters than there are", message(b'B', &[0, 0, 0, 0, 0xff, 0xff])),
        ("formats of other parameters", bind(&[0, 0, 0], &[Some(b"1"), Some(b"2")], &[])),
        ("more types than there are", message(b'P', b"\0select 1\0\xff\xff")),
        ("a statement without end", message(b'P', b"\0select 1")),
        ("neither portal nor statement", message(b'D', b"X\0")),
        ("bytes behind the end", message(b'H', b"more")),
        ("no row limit", message(b'E', &[0])),
    ] {
        is_one_of(what, &extended(&mut wire, &[one.clone(), message]), &["08P01"]);
    }
    assert_serves(&node);
}

#[test]
fn a_hundred_thousand_messages_without_a_sync() {
    let (_folder, node) = temporary_node(&[]);
    let before = resident(&node);
    let mut wire = Wire::session(&node.sql);
    assert!(wire.query("create table t (a int)").errors.is_empty());
    let insert = [parse("select $1::int", &[]), bind(&[], &[Some(b"7")], &[]), execute()].concat();
    // Responses are read concurrently, or each side would wait for the other to read.
    let mut sender = Wire::session(&node.sql);
    let thread = std::thread::spawn(move || {
        let mut reader = sender.reader();
        let counter = std::thread::spawn(move || reader.until_ready());
        for _ in 0..33_400 {
            sender.send(&insert);
        }
        sender.send(&sync());
        counter.join().expect("the reader ends")
    });
    let replies = thread.join().expect("the sender ends");
    assert_eq!((replies.rows, replies.closed, replies.errors.len()), (33_400, false, 0));
    // The same after an error: all of it is skipped, and answered once.
    wire.send(&parse("selec", &[]));
    for _ in 0..33_400 {
        wire.send(&[bind(&[], &[], &[]), execute(), message(b'D', b"P\0")].concat());
    }
    wire.send(&sync());
    let replies = wire.until_ready();
    assert_eq!((replies.rows, replies.errors.len(), replies.state()), (0, 1, "42601"));
    // Flushes, and the ends of copies that never began.
    let storm = [message(b'H', &[]), message(b'c', &[]), message(b'd', b"x"), message(b'f', b"\0")].concat();
    wire.send(&storm.repeat(25_000));
    assert_eq!(wire.query("select 7").first.as_deref(), Some("7"));
    assert_serves(&node);
    assert_memory_returns_to(&node, before, 100);
}

#[test]
fn a_client_that_never_reads_blocks_only_itself() {
    let (_folder, node) = temporary_node(&[]);
    assert_serves(&node);
    let before = resident(&node);
    let mut mute = Wire::session(&node.sql);
    mute.message(b'Q', b"select repeat('x', 10000) from generate_series(1, 10000000)\0");
    // The client keeps sending. The server buffers that input up to a limit, and then stops reading.
    let mut timed = Wire::session(&node.sql);
    assert!(timed.query("set statement_timeout = '2s'").errors.is_empty());
    timed.message(b'Q', b"select repeat('x', 10000) from generate_series(1, 10000000)\0");
    for _ in 0..50 {
        std::thread::sleep(Duration::from_millis(60));
        assert!(resident(&node) < before + 100, "{before} MiB, then {} MiB", resident(&node));
    }
    assert_serves(&node);
    // The timeout also applies to a client that does not read: when it finally reads, its statement has ended.
    let replies = timed.until_ready();
    assert_eq!((replies.state(), replies.rows < 1_000_000), ("57014", true), "{} rows", replies.rows);
    drop(mute);
    assert_serves(&node);
}

#[test]
fn ten_thousand_statements_and_portals_take_bounded_memory() {
    let (_folder, node) = temporary_node(&[]);
    assert_serves(&node);
    let before = resident(&node);
    let mut wire = Wire::session(&node.sql);
    wire.query("begin");
    for batch in 0..20 {
        let open = |name: usize| {
            let bound = message(b'B', format!("p{name}\0s{name}\0\0\0\0\0\0\0").as_bytes());
            [message(b'P', format!("s{name}\0select {name}\0\0\0").as_bytes()), bound].concat()
        };
        wire.send(&[(batch * 500..(batch + 1) * 500).flat_map(open).collect(), sync()].concat());
        let replies = wire.until_ready();
        assert!(replies.errors.is_empty() && !replies.closed, "{replies:?}");
    }
    assert!(resident(&node) < before + 300, "{before} MiB, then {} MiB", resident(&node));
    drop(wire);
    assert_memory_returns_to(&node, before, 150);
}

#[test]
fn copy_ignores_sync_and_is_rolled_back_by_terminate() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int)");
    let (begin, row) = (message(b'Q', b"copy t from stdin\0"), message(b'd', b"1\n"));
    let complete = [begin.clone(), row.clone(), sync(), message(b'H', &[]), row.clone(), message(b'c', &[])];
    assert_eq!(wire.exchange(&complete), "G C:COPY 2 Z:I");
    let mut leaving = Wire::session(&node.sql);
    leaving.send(&[begin, row, message(b'X', &[])].concat());
    assert_eq!(leaving.until_ready().state(), "08P01");
    assert_eq!(wire.query("select count(*) from t").first.as_deref(), Some("2"));
}

/// A file system of its own. `scripts/test` skips the tests that need one where it may not mount any.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(megabytes: u32) -> SmallDisk {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let disk = SmallDisk(folder);
        assert!(disk.is_mounted_with(&format!("size={megabytes}m")), "this test needs the right to mount a tmpfs");
        disk
    }

    fn grow(&self, megabytes: u32) {
        assert!(self.is_mounted_with(&format!("remount,size={megabytes}m")), "it can be made larger");
    }

    fn free_mib(&self) -> u64 {
        let df = std::process::Command::new("df").args(["-m", "--output=avail"]).arg(self.0.path()).output();
        let text = String::from_utf8(df.expect("df runs").stdout).expect("it prints text");
        text.lines().last().and_then(|line| line.trim().parse().ok()).expect("it prints a number")
    }

    fn is_mounted_with(&self, options: &str) -> bool {
        let mut mount = std::process::Command::new("mount");
        let mount = mount.args(["-t", "tmpfs", "-o", options, "cairn-test"]).arg(self.0.path());
        mount.stderr(std::process::Stdio::null()).status().is_ok_and(|status| status.success())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _was_not_mounted = std::process::Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

#[test]
fn a_disk_that_is_nearly_full_takes_deletions_only() {
    let disk = SmallDisk::mount(160);
    let data = disk.0.path().join("node");
    let node = Node::start(&data, &[]);
    let mut wire = Wire::session(&node.sql);
    assert!(
        wire.query("create table t (a int primary key, b text); insert into t values (1, 'one')").errors.is_empty()
    );
    let ballast = disk.0.path().join("ballast");
    let mut file = std::fs::File::create(&ballast).expect("there is room for it");
    while disk.free_mib() > 8 {
        std::io::Write::write_all(&mut file, &[7; 1 << 20]).expect("there is room for it");
    }
    let refused = (0..50).find_map(|a| {
        std::thread::sleep(Duration::from_millis(200));
        wire.query(&format!("insert into t values ({}, 'more')", a + 2)).errors.pop()
    });
    assert_eq!(refused.expect("there is no room").0, "53100");
    assert_eq!(wire.query("select b from t where a = 1").first.as_deref(), Some("one"));
    assert!(wire.query("delete from t where a = 1").errors.is_empty());
    drop(file);
    std::fs::remove_file(ballast).expect("it can be removed");
    std::thread::sleep(Duration::from_secs(3));
    assert!(wire.query("insert into t values (1, 'again')").errors.is_empty());
}

#[test]
fn a_full_disk_stops_the_node_and_loses_nothing() {
    let disk = SmallDisk::mount(96);
    let data = disk.0.path().join("node");
    let mut node = Node::start(&data, &["--disk-reserve", "0"]);
    let mut wire = Wire::session(&node.sql);
    assert!(wire.query("create table t (a int primary key, filler text)").errors.is_empty());
    let mut acknowledged = 0;
    // Text that compression does not make small.
    let filler = "(select string_agg(md5(g::text || random()::text), '') from generate_series(1, 8000) g)";
    let last = loop {
        let replies = wire.query(&format!("insert into t values ({}, {filler})", acknowledged + 1));
        if replies.closed || !replies.errors.is_empty() {
            break replies;
        }
        acknowledged += 1;
        assert!(acknowledged < 10_000, "the disk does not fill");
    };
    assert!(acknowledged > 50, "{acknowledged} rows before {last:?}");
    let code = node.child.wait().expect("the process can be waited for").code();
    assert_eq!(code, Some(1), "a node without a disk ends; {last:?}");
    // The disk is still full. The node must either start, for reads, or report why it cannot.
    let (line, code, why) = ready_or_over(&data);
    match line.starts_with("ready: ") {
        true => assert!(matches!(code, Some(0 | 1)), "{code:?}: {why}"),
        false => assert!(code == Some(1) && why.contains("the disk is full"), "{code:?}: {why}"),
    }

    disk.grow(512);
    let node = Node::start(&data, &[]);
    let mut wire = Wire::session(&node.sql);
    let count = wire.query(&format!("select count(*) from t where a <= {acknowledged} and length(filler) = 256000"));
    assert_eq!(count.first, Some(acknowledged.to_string()), "acknowledged rows are there");
    // An unacknowledged write may or may not be present, but never partially.
    assert_eq!(wire.query("select count(*) from t where length(filler) <> 256000").first.as_deref(), Some("0"));
    assert!(wire.query("insert into t values (1000000, 'there is room again')").errors.is_empty());
}

/// The newest file of a node's log, and its length without the padding of zeros.
fn newest_log(data: &std::path::Path) -> (std::path::PathBuf, usize) {
    let files = std::fs::read_dir(data.join("data/log")).expect("the node has data");
    let logs = files
        .map(|file| file.expect("it can be listed").path())
        .filter(|file| file.extension().is_some_and(|extension| extension == "log"));
    let newest = logs.max().expect("there is a log");
    let length = std::fs::read(&newest).expect("it exists").iter().rposition(|byte| *byte != 0).unwrap_or(0);
    (newest, length)
}

#[test]
fn a_damaged_log_stops_the_start() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let data = folder.path().join("node");
    let node = Node::start(&data, &[]);
    let mut wire = Wire::session(&node.sql);
    assert!(wire.query("create table t (a int primary key)").errors.is_empty());
    let (_, before) = newest_log(&data);
    for a in 0..100 {
        assert!(wire.query(&format!("insert into t values ({a})")).errors.is_empty());
    }
    let (log, after) = newest_log(&data);
    drop(node); // by SIGKILL
    let mut bytes = std::fs::read(&log).expect("it can be read");
    bytes[(before + after) / 2] ^= 1;
    std::fs::write(&log, bytes).expect("it can be written");
    let name = log.file_name().and_then(|name| name.to_str()).expect("a plain name");
    for _again in 0..2 {
        says(refused(&data, &["--rpc-addr", "127.0.0.1:0"]), &["lacks writes that were acknowledged", name, "Disks"]);
    }

    let accept = |arguments: &[&str]| {
        let data = data.to_str().expect("a plain path");
        let output = process::command().args(["recover", "log", "--data", data]).args(arguments).output();
        let output = output.expect("the binary runs");
        let text = [output.stdout, output.stderr].concat();
        (output.status.code(), String::from_utf8_lossy(&text).into_owned())
    };
    says(accept(&[]), &["--yes"]);
    let (code, text) = accept(&["--yes"]);
    assert!(code == Some(0) && text.contains("2 ranges continue without the lost writes, 0 replicas wait"), "{text}");
    let (code, text) = accept(&["--yes"]);
    assert!(code == Some(0) && text.contains("Nothing is missing"), "{text}");
    let node = Node::start(&data, &[]);
    let mut wire = Wire::session(&node.sql);
    let left = wire.query("select count(*) from t").first.and_then(|count| count.parse::<u32>().ok());
    assert!(left.is_some_and(|left| 0 < left && left < 100), "{left:?}");
    assert!(wire.query("insert into t values (1000)").errors.is_empty());
}

#[test]
fn a_node_that_has_accepted_a_damaged_log_is_not_taken_for_an_older_copy() {
    let (_first_folder, first) = temporary_node(&[]);
    let join = ["--join", first.rpc.as_str()];
    let ((_second_folder, _second), (folder, third)) = (temporary_node(&join), temporary_node(&join));
    let data = folder.path().join("node");
    process::psql(&third.url, "create table t (a int primary key); insert into t values (1)");
    let (log, damaged_at) = newest_log(&data);
    // The peers hear of a new generation of the directory every two seconds.
    process::psql(&third.url, "select pg_sleep(6)");
    drop(third); // by SIGKILL
    let mut bytes = std::fs::read(&log).expect("it can be read");
    bytes[damaged_at] ^= 1;
    std::fs::write(&log, bytes).expect("it can be written");

    let output =
        process::command().args(["recover", "log", "--yes", "--data"]).arg(&data).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("continue without the lost writes"), "{text}");
    assert_eq!(process::psql(&Node::start(&data, &join).url, "table t").trim(), "1");
}

/// Runs `cairn start` until it exits, or until it is ready and then stops it. Returns its first line, its exit code and its error
/// output.
fn ready_or_over(data: &std::path::Path) -> (String, Option<i32>, String) {
    let mut child = process::command()
        .args(["start", "--data", data.to_str().expect("a plain path")])
        .args(["--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"])
        .env("CAIRN_LOG", "error")
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let stdout = child.stdout.take().expect("its output is piped");
    let (replies, first_line) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        std::io::BufRead::read_line(&mut std::io::BufReader::new(stdout), &mut line).expect("its output can be read");
        replies.send(line)
    });
    let line = first_line.recv_timeout(Duration::from_secs(60));
    process::send(&child, if line.is_ok() { Signal::TERM } else { Signal::KILL });
    let output = child.wait_with_output().expect("it can be waited for");
    let why = String::from_utf8_lossy(&output.stderr).into_owned();
    (line.unwrap_or_else(|_| panic!("neither ready nor over after a minute: {why}")), output.status.code(), why)
}

/// Runs `cairn start` until it ends by itself; its exit code and last words.
fn refused(data: &std::path::Path, arguments: &[&str]) -> (Option<i32>, String) {
    let data = data.to_str().expect("a plain path");
    let output = process::command()
        .args(["start", "--data", data, "--sql-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"])
        .args(arguments)
        .env("CAIRN_LOG", "error")
        .output()
        .expect("the binary runs");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[track_caller]
fn says(what: (Option<i32>, String), parts: &[&str]) {
    let (code, text) = what;
    assert_eq!(code, Some(1), "{text}");
    for part in parts {
        assert!(text.contains(part), "{text:?} does not contain {part:?}");
    }
    let last = text.lines().last().unwrap_or_default();
    assert!(last.starts_with("cairn: "), "the last line is one sentence: {text:?}");
}

fn copy_folder(from: &std::path::Path, to: &std::path::Path) {
    let copied = std::process::Command::new("cp").arg("-r").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

#[test]
fn the_old_folder_of_a_moved_node_is_refused() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let place = |name: &str| folder.path().join(name);
    let first = Node::start(&place("first"), &[]);
    let join = ["--join", first.rpc.as_str()];
    assert_eq!(Node::start(&place("old"), &join).stop(), Some(0));
    copy_folder(&place("old"), &place("moved"));
    let moved = Node::start(&place("moved"), &join);
    // It learns the new address when it joins, while the first node learns it only with a heartbeat.
    let last = Node::start(&place("last"), &join);
    says(refused(&place("old"), &["--rpc-addr", "127.0.0.1:0", "--join", &last.rpc]), &["is a copy", "n2", &moved.rpc]);
}

#[test]
fn copies_of_a_folder_that_never_joined_become_different_nodes() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let place = |name: &str| folder.path().join(name);
    let first = Node::start(&place("first"), &[]);
    let wrong_port = ["--rpc-addr", "127.0.0.1:0", "--join-timeout", "1", "--join", &first.http];
    says(refused(&place("image"), &wrong_port), &["could not join a cluster"]);
    copy_folder(&place("image"), &place("copy"));
    let _joined = ["image", "copy"].map(|name| Node::start(&place(name), &["--join", &first.rpc]));
    assert_eq!(process::psql(&first.url, "SELECT count(*) FROM cairn.nodes").trim(), "3");
}

#[test]
fn a_folder_of_another_node_is_refused() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let place = |name: &str| folder.path().join(name);
    let mut one = Node::start(&place("one"), &[]);
    let mut other = Node::start(&place("other"), &[]);
    let any = ["--rpc-addr", "127.0.0.1:0"];
    says(refused(&place("one"), &any), &["one", "is in use by another process"]);
    assert_eq!(one.stop(), Some(0));
    copy_folder(&place("one"), &place("copy"));
    says(
        refused(&place("one"), &[&any[..], &["--join", &other.rpc]].concat()),
        &["the data directory belongs to n1 of cluster", &other.rpc, "leave --join out"],
    );
    let one = Node::start(&place("one"), &[]);
    says(refused(&place("copy"), &[&any[..], &["--join", &one.rpc]].concat()), &["is a copy", "n1", &one.rpc]);
    assert_serves(&one);
    assert_serves(&other);

    assert_eq!(other.stop(), Some(0));
    std::fs::remove_file(place("other").join("STORE")).expect("it is there");
    says(refused(&place("other"), &any), &["its STORE file is missing"]);
    std::fs::write(place("other").join("STORE"), "another's\n").expect("it can be written");
    says(refused(&place("other"), &any), &["the STORE file is damaged"]);
    std::fs::create_dir(place("photos")).expect("a folder can be made");
    std::fs::write(place("photos").join("cat.jpg"), "meow").expect("it can be written");
    says(refused(&place("photos"), &any), &["photos", "is not empty and not a data directory of Cairn"]);
    says(refused(&place("photos").join("cat.jpg"), &any), &["cat.jpg", "cannot be used as a data directory"]);
}

#[test]
fn joining_a_wrong_address_fails_with_a_message() {
    let (folder, node) = temporary_node(&[]);
    let start = |name: &str, arguments: &[&str]| {
        let arguments = [&["--rpc-addr", "127.0.0.1:0", "--join-timeout", "2"][..], arguments].concat();
        refused(&folder.path().join(name), &arguments)
    };
    says(start("a", &["--join", "127.0.0.1:1"]), &["could not join a cluster within 2 s", "127.0.0.1:1"]);
    // The other ports of a node are no places to join.
    says(start("b", &["--join", &node.sql]), &["could not join a cluster within 2 s", &node.sql]);
    says(start("c", &["--join", &node.http]), &["could not join a cluster within 2 s", &node.http]);
    says(start("d", &["--join", "127.0.0.1:99999"]), &["is not HOST:PORT"]);
    // A name may get its address later.
    says(start("f", &["--join", "unknown.invalid:1"]), &["could not join a cluster within 2 s", "unknown.invalid"]);
    says(start("e", &["--join", &node.rpc, "--expect", "3"]), &["--expect 3 needs --join"]);
    assert_serves(&node);
}

#[test]
#[ignore = "takes long in a debug build: scripts/hostile"]
fn large_statements() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    assert!(wire.query("create table t (a int primary key); insert into t values (7)").errors.is_empty());
    assert!(wire.query("set statement_timeout = '60s'").errors.is_empty());
    let before = resident(&node);
    let list = (0..1_000_000).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    let rows = (0..1_000_000).map(|number| format!("({number})")).collect::<Vec<_>>().join(",");
    let literal = "x".repeat(100 << 20);
    for (what, text) in [
        ("in", format!("select count(*) from t where a in ({list})")),
        ("in of a value", format!("select 7 in ({list})")),
        ("array", format!("select cardinality(array[{list}])")),
        ("and", format!("select count(*) from t where a = 7{}", " and a = 7".repeat(1_000_000))),
        ("or", format!("select count(*) from t where a = 7{}", " or a = 7".repeat(1_000_000))),
        ("values", format!("select count(*) from (values {rows}) v")),
        ("insert", format!("insert into t values {rows} on conflict do nothing")),
        ("literal", format!("select length('{literal}')")),
        ("identifier", format!("select 1 as \"{literal}\"")),
        ("comment", format!("select 1 /* {literal} */")),
        ("nested comment", format!("select 1 {}", "/*".repeat(1_000_000))),
        ("statements", "select 1;".repeat(100_000)),
        ("semicolons", ";".repeat(10_000_000)),
    ] {
        let begun = Instant::now();
        let replies = wire.query(&text);
        let state = replies.state();
        println!(
            "{what}: {:?}, {state:?} {:?}, {} MiB",
            begun.elapsed(),
            replies.first.as_deref().map(|text| text.len()),
            resident(&node)
        );
        assert!(!replies.closed, "{what}: {replies:?}");
        assert!(matches!(state, "" | "53200" | "54000" | "54001" | "57014" | "42601"), "{what}: {:?}", replies.errors);
    }
    drop(wire);
    assert_serves(&node);
    assert_memory_returns_to(&node, before, 200);
}
