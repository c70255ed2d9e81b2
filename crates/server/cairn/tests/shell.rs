//! `cairn sql`: COPY, notices, several hosts, scripts.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use crate::process;
use crate::process::operator::Operator;
use crate::process::{Node, temporary_node};
use crate::terminal::Terminal;

/// The shell's standard output and standard error, given `input` on its standard input.
fn shell(url: &str, arguments: &[&str], input: &str) -> (String, String) {
    let mut child = process::command()
        .args(["sql", url])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the shell starts");
    let mut stdin = child.stdin.take().expect("its input is piped");
    stdin.write_all(input.as_bytes()).expect("it reads");
    drop(stdin);
    let output = child.wait_with_output().expect("it ends");
    (String::from_utf8_lossy(&output.stdout).into_owned(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn copy_takes_its_data_from_the_script() {
    let (folder, node) = temporary_node(&[]);
    let script = "set application_name = 'kept'; create table t (a int primary key, b text);
copy t from stdin; select 'after' as x;
1\tone
2\ttwo; three
\\.
copy t (a, b) from stdin with (format csv);
x,not a number
\\.
copy nowhere from stdin;
show application_name;
copy (select * from t order by a) to stdout;
select count(*) from t
";
    let (transcript, wrong) = shell(&node.url, &[], script);
    assert_eq!(
        transcript,
        "SET\nCREATE TABLE\nCOPY 2\n   x\n-------\n after\n(1 row)\n\n application_name\n------------------\n kept\n(1 row)\n
1\tone\n2\ttwo; three\n count\n-------\n     2\n(1 row)\n"
            .replace("\n\n", "\n")
    );
    assert!(wrong.contains("invalid input syntax for type integer: \"x\" (SQLSTATE 22P02)"), "{wrong}");
    assert!(wrong.contains("CONTEXT:  COPY t, line 1, column a: \"x\""), "{wrong}");
    assert!(wrong.contains("relation \"nowhere\" does not exist"), "{wrong}");

    let (transcript, wrong) =
        shell(&node.url, &["-c", "begin; copy t from stdin; commit; select count(*) from t"], "3\tx\n");
    assert!(transcript.ends_with("     3\n(1 row)\n") && wrong.is_empty(), "{transcript} {wrong}");
    // A duplicate in the last line fails the whole COPY.
    let many: String = (10..50_000).map(|number| format!("{number}\tsome text\n")).collect();
    let (transcript, wrong) = shell(&node.url, &["-c", "copy t from stdin"], &(many + "3\tthere already\n"));
    assert!(transcript.is_empty() && wrong.contains("duplicate key"), "{transcript} {wrong}");

    let file = folder.path().join("t.csv");
    let file = file.to_str().expect("a plain path");
    let there = format!("\\copy (select * from t) to '{file}' with (format csv, header)");
    let back = format!("\\copy t from {file} csv header");
    let (transcript, wrong) = shell(&node.url, &["-c", &there, "-c", "delete from t", "-c", &back], "");
    assert_eq!((transcript.as_str(), wrong.as_str()), ("COPY 3\nDELETE 3\nCOPY 3\n", ""));

    std::fs::write(file, "\\copy t from pstdin\n\\copy (select b from t where a = 4) to stdout\n")
        .expect("it is written");
    assert_eq!(shell(&node.url, &["-f", file], "4\tfour\n").0, "COPY 1\nfour\n");
}

#[test]
fn notices_are_printed() {
    let (_folder, node) = temporary_node(&[]);
    let (transcript, told) = shell(&node.url, &["-c", "drop table if exists nowhere", "-c", "commit"], "");
    assert_eq!(transcript, "DROP TABLE\nCOMMIT\n");
    assert!(told.starts_with("NOTICE:  table \"nowhere\" does not exist, skipping\n"), "{told}");
    assert!(told.contains("WARNING:  there is no transaction in progress"), "{told}");
}

#[test]
fn the_first_reachable_host_is_used() {
    let (_folder, node) = temporary_node(&[]);
    let url = format!("postgresql://root@127.0.0.1:1,{}/cairn", node.sql);
    assert_eq!(shell(&url, &["-c", "-- Not a flag\nselect 7 as x"], "").0, " x\n---\n 7\n(1 row)\n");
    let (host, port) = node.sql.split_once(':').expect("host:port");
    let output = process::command()
        .args(["sql", "-c", "select 7 as x"])
        .envs([("PGHOST", format!("127.0.0.1,{host}")), ("PGPORT", format!("1,{port}"))])
        .output()
        .expect("the shell runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn every_client_verb_takes_hosts_in_every_form() {
    let operator = Operator::new();
    let Node { sql, http, .. } = &operator.node;
    for verb in ["sql -c 'select 1'", "status", "node ls", "range ls", "job ls", "workload init bank"] {
        for hosts in [format!("127.0.0.1:1,{sql}"), format!("-h 127.0.0.1:1,{sql} -U root -d cairn")] {
            operator.prints(&format!("PGPORT=1 cairn {verb} {hosts}"), "");
        }
        operator.prints(&format!("cairn {verb} -h"), "Connection options");
    }
    operator.prints(&format!("PGPORT=1 cairn status http://127.0.0.1:1,{http}/"), sql);
    operator.prints("cairn node ls --format json", "\"node_id\": 1,");
}

#[test]
fn a_statement_can_be_repeated_and_edited() {
    let operator = Operator::new();
    let script = "create sequence s; select nextval('s') as n \\watch 0 c=2\n\\g\nselect 'dropped' \\r\n\\echo done";
    assert_eq!(shell(&operator.node.url, &["--format", "csv"], script).0, "n\n1\nn\n2\nn\n3\ndone\n");
    let edit = |editor: &str| format!("echo 'select 41 as n; \\e' | EDITOR='{editor}' cairn sql --format csv");
    assert_eq!(operator.shell(&edit("sed -i s/41/42/")).as_deref(), Ok("n\n41\nn\n42\n"));
    assert_eq!(operator.shell(&edit("true")).as_deref(), Ok("n\n41\n"), "nothing was saved, so nothing runs");
    operator.fails_with(&edit("false"), "the editor `false` failed");
}

#[test]
fn an_empty_statement_does_not_repeat_the_previous_one() {
    let (_folder, node) = temporary_node(&[]);
    let script =
        "select 1;\n/* c */ \\g\n\\g\nselect 2;\n-- c\n\\g\nselect 3; /* c */\n\\g\nselect 4;\n/* c */;\n\\g\n";
    assert_eq!(shell(&node.url, &["-At"], script), ("1\n2\n2\n3\n4\n".to_owned(), String::new()));
    let script = "select 1;\n; \\r\n\\g\nselect 2;\n/* c */ \\r\n\\g\nselect 3;\n; ; select 9 \\r\n\\g\n";
    assert_eq!(shell(&node.url, &["-At"], script), ("1\n2\n2\n3\n".to_owned(), String::new()));
}

#[test]
fn on_a_terminal_large_tables_are_paged_and_ctrl_c_ends_a_watch() {
    let (_folder, node) = temporary_node(&[]);
    let mut command = process::command();
    let mut terminal =
        Terminal::run(command.args(["sql", &node.url]).env_remove("HOME").env("PAGER", "sed s/^/paged/"));
    terminal.wait_for("cairn=> ");
    terminal.type_in("select generate_series(1, 100);\r");
    terminal.wait_for("paged(100 rows)");
    terminal.wait_for("cairn=> ");
    terminal.type_in("select 1 \\watch 600\r");
    assert!(!terminal.wait_for("(1 row)").contains("paged"));
    terminal.type_in("\x03");
    terminal.wait_for("cairn=> ");
}

#[test]
fn results_come_as_csv_json_or_expanded() {
    let (_folder, node) = temporary_node(&[]);
    let query =
        r#"select 1.50 as n, 'NaN'::float8 as n, true as b, '' as e, null as z, e'a,"\n' as t, '[1]'::jsonb as j"#;
    let print = |format: &str, commands: &[&str]| {
        let commands = commands.iter().flat_map(|command| ["-c", command]);
        shell(&node.url, &["--format", format].into_iter().chain(commands).collect::<Vec<_>>(), "").0
    };
    assert_eq!(print("csv", &["begin", query]), "n,n,b,e,z,t,j\n1.50,NaN,t,\"\",,\"a,\"\"\n\",[1]\n");
    let object = r#"{"n":1.50,"n":"NaN","b":true,"e":"","z":null,"t":"a,\"\n","j":[1]}"#;
    assert_eq!(print("json", &[query, "select 1 where false"]), format!("[\n{object}\n]\n[]\n"));
    assert_eq!(print("table", &["\\x on", "select 1 as a, 2 as bb"]), "-[ RECORD 1 ]-\na  | 1\nbb | 2\n");
}

#[test]
fn scripts_include_files_switch_databases_and_stop() {
    let (folder, node) = temporary_node(&[]);
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name).display().to_string();
        std::fs::write(&path, text).expect("the file can be written");
        path
    };
    let inner = write("in ner.sql", "\u{feff}select current_database();\r\n\\q\r\nselect 'skipped';");
    let outer =
        write("outer.sql", &format!("\\c postgres\n\\i '{inner}'\n\\c missing\nselect 'in the wrong database';"));
    let (printed, errors) = shell(&node.url, &["--format", "csv", "-f", &outer], "");
    assert_eq!(printed, "current_database\npostgres\n");
    assert!(errors.contains("\\c failed; the remaining statements were not run"), "{errors}");

    let twice = shell(&node.url, &["--format", "csv", "-f", &inner, "-f", &inner], "").0;
    assert_eq!(twice, "current_database\ncairn\n".repeat(2));
    assert_eq!(shell(&node.url, &["--stop-on-error"], "select 1 / 0; select 2;").0, "");
    let endless = write("endless.sql", &format!("\\i {}/endless.sql", folder.path().display()));
    assert!(shell(&node.url, &["-f", &endless], "").1.contains("included too deeply"));
}

#[test]
fn a_dump_connects_to_a_database_with_special_characters_in_its_name() {
    let (_folder, node) = temporary_node(&[]);
    let script = r#"CREATE DATABASE "a b'c""\d";
\encoding SQL_ASCII
\connect -reuse-previous=on "dbname='a b\'c""\\d'"
SELECT current_database();"#;
    assert_eq!(shell(&node.url, &["-Atq", "--stop-on-error"], script), ("a b'c\"\\d\n".to_owned(), String::new()));
    let (printed, errors) =
        shell(&node.url, &["-Atq"], "\\c -reuse-previous=on \"dbname=postgres user=other\"\nselect 1;");
    assert!(printed.is_empty() && errors.contains("only dbname"), "{printed}{errors}");
}

#[test]
fn a_script_goes_on_after_a_refused_command_that_only_shows_something() {
    let (_folder, node) = temporary_node(&[]);
    let (printed, errors) = shell(&node.url, &["-At"], "select 1;\n\\copyright\nselect 2;");
    assert_eq!(printed, "1\n2\n");
    assert!(errors.contains("does not know \\copyright") && !errors.contains("remaining statements"), "{errors}");
}

#[test]
fn a_script_stops_when_its_connection_is_lost() {
    let (_folder, node) = temporary_node(&[]);
    let script = "select pg_terminate_backend(pg_backend_pid()); begin; select 'in another session';";
    let (printed, errors) = shell(&node.url, &[], script);
    assert!(!printed.contains("in another session"), "{printed}");
    assert!(errors.contains("the connection was lost; the remaining statements were not run"), "{errors}");
}

#[test]
fn objects_are_listed_described_and_completed() {
    let (_folder, node) = temporary_node(&[]);
    let schema = r#"create table "It's" (id int primary key, total numeric(5, 2) not null default 1 check (total > 0));
        create table invoices (it int references "It's");"#;
    let listings = ["d", "dt", "di", "dv", "dm", "ds", "dp", "df", "dT", "dn", "du", "dx", "l"];
    let listings: String = listings.map(|command| format!("\\{command}\n\\{command}+\n\\{command}+ in*\n")).concat();
    assert_eq!(shell(&node.url, &[], &format!("{schema}\n{listings}")).1, "");
    let listed = shell(&node.url, &["--format", "csv", "-c", "\\dt public.i*"], "").0;
    assert_eq!(listed, "Schema,Name,Type,Owner\npublic,invoices,table,root\n");
    shell(&node.url, &["-c", "CREATE TABLE taxed (rate int GENERATED ALWAYS AS (2) VIRTUAL)"], "");
    let taxed = shell(&node.url, &["-c", "\\d taxed"], "").0;
    assert!(taxed.contains("generated always as (2)"), "{taxed}");
    shell(&node.url, &["-c", "DROP TABLE taxed"], "");
    let described = shell(&node.url, &["-c", "\\d \"It's\""], "").0;
    for part in ["Table \"public.It's\"", " total  | numeric(5,2) | not null |", "CHECK (", "invoices FOREIGN KEY (it)"]
    {
        assert!(described.contains(part), "{part}: {described}");
    }
    assert!(described.contains("Indexes:\n    \"It's_pkey\" PRIMARY KEY, btree (id)\n"), "{described}");

    let mut terminal = Terminal::run(process::command().args(["sql", &node.url]).env_remove("HOME"));
    terminal.wait_for("cairn=> ");
    terminal.type_in("SELE\t count(*) + 4200 + 42 FROM invoi\t;\r");
    terminal.wait_for("4242");
}

#[test]
fn a_description_calls_no_function_on_the_search_path_and_keeps_the_path() {
    let (_folder, node) = temporary_node(&[]);
    let script = r"create table t (id int);
        create function unnest(text[]) returns setof text language plpgsql as $$ begin raise 'called'; end $$;
        \d+ t
        begin;
        insert into t values (4242);
        \d+ t
        commit;
        table t;";
    let (printed, errors) = shell(&node.url, &[], script);
    assert_eq!(errors, "");
    assert!(printed.contains("Table \"public.t\"") && printed.contains("4242"), "{printed}");
}

#[test]
fn a_node_in_memory_needs_no_directory() {
    let addresses = ["--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"];
    let start = process::command().args(["start", "--in-memory"]).args(addresses).stdout(Stdio::piped()).spawn();
    let mut child = start.expect("the binary starts");
    let ready =
        BufReader::new(child.stdout.take().expect("it is piped")).lines().next().expect("it gets ready").unwrap();
    let script = "create table t (a int); insert into t values (7); table t";
    let (printed, _) = shell(ready.trim_start_matches("ready: "), &["--format", "csv"], script);
    child.kill().and_then(|()| child.wait()).expect("it still runs");
    assert_eq!(printed, "a\n7\n");
}

#[test]
fn a_node_in_memory_runs_its_scripts_as_its_user_before_it_admits_clients() {
    let (operator, sql) = (Operator::new(), process::free_address());
    let start =
        format!("cairn start --in-memory --cache 16M --sql-addr {sql} --rpc-addr 127.0.0.1:0 --http-addr 127.0.0.1:0");
    let script = format!(
        r#"echo '\! cairn sql {sql} -c "select 1" 2> early' > one.sql
        echo 'create table t as select current_user::text' > two.sql
        mkfifo ready
        {start} --init-user 'a b' --init-sql one.sql --init-sql two.sql > ready &
        trap "kill -9 $!" EXIT
        read -r _ url < ready
        grep -o 57P03 early
        cairn sql "$url" -Atc 'select *, current_user from t'"#
    );
    operator.prints(&script, "57P03\na b|a b\n");
    operator
        .fails_with(&format!("echo 'select 1 / 0' > bad.sql; {start} --init-sql bad.sql"), "--init-sql bad.sql failed");
    operator.fails_with(&format!("{start} --init-user ann --join 127.0.0.1:1"), "without --join");
}

#[test]
fn variables_are_substituted_as_in_psql() {
    let operator = Operator::new();
    let script = r#"\set text 'it''s; \\' :n
        \set loop :loop
        \set name '"a b"'
        \set two 'select 1; select 2;'
        select :n::text as :name, :'text' as :"text", ':n', $$:n$$, :'loop', null, (array[1, 2])[1:2]; -- :two
        :two
        \set outer 'select (array[1, 2, 3])[:n - 6:n], :''n'', :n from (select 1 as n) s'
        :outer; :outer;
        \set escapes '\101\x41\xg\b\f\303\251\9'
        select :'escapes';
        \unset n
        \set database postgres
        \c :"database"
        select current_database();
        \x
        \x
        \echo 'it''s'
        \echo :n :text 'a  b'
        \t on
        select :loop;
        \set ON_ERROR_STOP on
        \x on
        values (1, 2), (3, null);
        select 'reached';
        select 1 / 0;
        select 'skipped';"#;
    std::fs::write(operator.folder.path().join("script.sql"), script).unwrap();
    let run = |shell: &str| operator.shell(&format!("! {shell} -Aq -v n=7 -f script.sql")).unwrap();
    let printed = run("cairn sql");
    assert!(printed.ends_with("reached\n"), "{printed}");
    assert_eq!(printed, run("psql -X"));
    operator.fails_with("cairn sql -v AUTOCOMMIT=off -c 'select 1'", "needs psql");
}

#[test]
fn a_script_generates_statements_and_includes_its_neighbours_as_in_psql() {
    let operator = Operator::new();
    let files = r"mkdir sub
        echo 'select :word;' > sub/inner.sql
        printf '%s\n' '\getenv word WORD' '\getenv word UNSET' '\ir inner.sql' > sub/outer.sql
        printf '%s\n' 'select $$select $$ || n, null from generate_series(1, 2) n \gexec' >> sub/outer.sql";
    operator.shell(files).unwrap();
    for shell in ["psql -X", "cairn sql"] {
        assert_eq!(operator.shell(&format!("WORD=7 {shell} -At -f sub/outer.sql")).unwrap(), "7\n1\n2\n", "{shell}");
    }
}

#[test]
fn a_script_stops_at_a_refused_command_that_would_change_its_meaning() {
    let (_folder, node) = temporary_node(&[]);
    for line in [
        r"\if false",
        r"\set AUTOCOMMIT off",
        r"\set a 1 \\ begin;",
        r"select 'described' \gdesc",
        r"\getenv only_one",
        r"\i rows.sql -- a comment",
        r"\cd elsewhere",
        r"\gset",
        r"\copy t from program 'cat rows'",
        r"\echo 'it\'s' \\ begin;",
        r"\echo bye \q",
        r"\pset border 2\\ begin;",
    ] {
        let (printed, errors) = shell(&node.url, &["-At"], &format!("select 1;\n{line}\n;select 2;"));
        assert_eq!(printed, "1\n", "{line}");
        assert!(errors.contains("the remaining statements were not run"), "{line}: {errors}");
    }
    let harmless = "\u{feff}select 1;\n\\pset border 2\n\u{feff}select 'a\n\u{feff}b';";
    assert_eq!(shell(&node.url, &["-At"], harmless).0, "1\na\n\u{feff}b\n");
}

#[test]
fn a_script_stops_at_ctrl_c_between_statements() {
    let (_folder, node) = temporary_node(&[]);
    for rest in ["\\echo ran\n", "select 'ran';\n", "select 'unfinished'", ""] {
        let (printed, errors) = shell(&node.url, &["-At"], &format!("select 1;\n\\! kill -INT $PPID\n{rest}"));
        assert_eq!(printed, "1\n", "{rest}");
        assert!(errors.contains("interrupted; the remaining statements were not run"), "{rest}: {errors}");
    }
}

#[test]
fn a_quoted_backslash_within_an_argument_begins_no_command() {
    let (_folder, node) = temporary_node(&[]);
    for line in [r"\echo path='a\\b'", r#"\echo name="a \ b""#] {
        let (printed, errors) = shell(&node.url, &["-At"], &format!("{line}\nselect 2;"));
        assert!(printed.ends_with("\n2\n") && errors.is_empty(), "{line}: {printed}{errors}");
    }
}

#[test]
fn quit_ends_a_script_as_in_psql() {
    let (_folder, node) = temporary_node(&[]);
    for script in ["select 1;\n\\q -- the rest is not ready\nselect 2;", "select 1\n\\q\nselect 2;"] {
        assert_eq!(shell(&node.url, &["-At"], script), ("1\n".to_owned(), String::new()), "{script}");
    }
}

#[test]
fn commands_redirect_results_show_definitions_and_can_be_restricted() {
    let operator = Operator::new();
    let redirected =
        r"cairn sql -At -c '\o out' -c 'select 1' -c 'copy (select 2) to stdout' -c '\o' -c 'select 3' -c '\! cat out'";
    assert_eq!(operator.shell(redirected).as_deref(), Ok("3\n1\n2\n"));
    let in_home =
        r#"mkdir home; HOME=$PWD/home cairn sql -Atq -c "\copy (select 'select 4') to ~/a" -c '\o ~/b' -c '\i ~/a'"#;
    assert_eq!(operator.shell(&format!("{in_home}; cat home/b")).as_deref(), Ok("4\n"));
    operator.fails_with(r"cairn sql -c '\o /dev/full' -c 'select 1'", "could not be written");
    operator.prints(
        r"cairn sql -c 'create function f(int) returns int return 1' -c '\sf f' -c '\sf f(int)'",
        "FUNCTION public.f(integer)",
    );
    operator
        .prints(r"cairn sql -c '\h alter range'", "adds:\n  ALTER RANGE range_id MOVE LEADER TO node_id\nPostgreSQL");
    let script = "\\restrict key\n\\unrestrict wrong\n\\! echo refused\n\\unrestrict key\n\\! echo allowed";
    assert_eq!(shell(&operator.node.url, &[], script).0, "allowed\n");
    assert_eq!(shell(&operator.node.url, &[], r#"\echo it's `a` "b  c" 'd\e'"#).0, "it's `a` b  c d\\e\n");
    operator.prints(r"cairn sql -c '\nodes'", "rpc_address");
    operator.shell("cairn range move-leader r2 n1").unwrap();

    let mut terminal =
        Terminal::run(process::command().args(["sql", &operator.node.url]).env_remove("HOME").env("PAGER", ""));
    terminal.wait_for("cairn=> ");
    terminal.type_in("help\r");
    terminal.wait_for("show this help");
}

#[test]
fn a_script_in_another_encoding_is_refused_at_its_line() {
    let operator = Operator::new();
    operator.fails_with(r"printf 'select 1;\n-- caf\xe9\n' | cairn sql", "UTF-8 text in the line that begins \"-- caf");
    operator.fails_with(r"printf 'e\0n\0d\0;\0' | cairn sql", "the script is not UTF-8 text");
    let included = r"printf 'create table t ();\n-- caf\xe9\n' > a.sql; cairn sql -c begin -c '\i a.sql' -c commit";
    operator.fails_with(included, "an included file could not be read to its end");
    operator.fails_with("cairn sql -c 'table t'", "does not exist");
}
