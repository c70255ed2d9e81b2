//! `cairn backup`, `cairn restore` and `cairn job` against real processes, and against a real S3 server where SeaweedFS
//! (`weed`) is installed.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "a test waits for a server of its own")]

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::process;
use crate::process::operator::{Operator, commands_of};

const FILL: &str =
    "cairn sql -c 'CREATE TABLE t (n int PRIMARY KEY)' -c 'INSERT INTO t SELECT generate_series(1, 100)'";

#[test]
fn the_commands_of_the_manual_work() {
    let (operator, new_cluster) = (Operator::new(), Operator::new());
    let commands = commands_of(include_str!("../../../../docs/operations/backup.md"));
    operator.prints(&format!("NEW_CLUSTER_URL={}\n{commands}", new_cluster.node.url), "incremental backup");
    operator.prints("psql -XAtc 'TABLE orders_copy' -c 'TABLE orders_then'", "1|nail\n2|saw\n1|nail\n2|saw\n");
    operator.prints(&commands_of(include_str!("../../../../docs/guide/row-ttl.md")), "ALTER TABLE");
}

#[test]
fn a_restore_keeps_the_schemas_of_partitions_and_names_the_columns_with_oids() {
    let operator = Operator::new();
    let setup = "CREATE TABLE t (file oid, source regclass) PARTITION BY RANGE (source);
        CREATE SCHEMA hidden; CREATE TABLE hidden.t_rest PARTITION OF t DEFAULT";
    process::psql(&operator.node.url, setup);
    operator.prints("cairn backup create b; cairn restore b --table t --as u", r#"large objects of column "file""#);
    assert_eq!(process::psql(&operator.node.url, "SELECT to_regclass('hidden.u_rest')"), "hidden.u_rest\n");
    operator.prints("cairn restore b --table t --as v", r#"new OIDs in column "source""#);
    operator.prints("cairn restore b --database cairn --as copy", r#"new OIDs in column "source""#);
    process::psql(&operator.node.url, "INSERT INTO t VALUES (0, 't')");
    operator.fails_with("cairn backup create b; cairn restore b --database cairn --as dangling", "--keep-oids");
    operator.prints("cairn restore b --database cairn --as dangling --keep-oids", r#"new OIDs in column "source""#);
}

#[test]
fn the_oids_of_another_cluster_are_kept_only_on_request() {
    let (source, target) = (Operator::new(), Operator::new());
    let setup = "CREATE ROLE reader; CREATE TABLE indexed (r regrole[] UNIQUE); CREATE TABLE large (r regrole[]);
        INSERT INTO indexed VALUES ('{reader}'); INSERT INTO large VALUES (array_fill('reader'::regrole, '{50000}'))";
    process::psql(&source.node.url, setup);
    let archive = target.folder.path().join("external/b");
    source.prints(&format!("cairn backup create '{}'", archive.display()), "full backup");
    // The client loads a folder, and the node a URL.
    for arguments in ["external/b --table indexed", "file:b --table large", "file:b --database cairn --as copy"] {
        target.fails_with(&format!("cairn restore {arguments}"), "replacing the OIDs in");
        target.prints(&format!("cairn restore {arguments} --keep-oids"), "new OIDs in");
    }
}

fn data_files(folder: &Path) -> Vec<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    let files = entries(folder).flat_map(|backup| entries(&backup).collect::<Vec<_>>());
    files.filter(|file| file.extension().is_some_and(|extension| extension == "data")).collect()
}

#[test]
fn a_wrong_key_or_a_damaged_file_is_named_and_restores_nothing() {
    let operator = Operator::new();
    operator.prints(&format!("{FILL}; echo right > key; echo wrong > other"), "INSERT");
    operator.prints("cairn backup create b --passphrase-file key", "full backup");
    operator.fails_with("cairn restore b --table t --as u", "no passphrase was given");
    operator.fails_with("cairn restore b --table t --as u --passphrase-file other", "another passphrase");
    let restore = "cairn restore b --table t --as u --passphrase-file key";
    let files = data_files(&operator.folder.path().join("b"));
    assert_eq!(files.len(), 2, "the catalog and the rows");
    for file in files {
        let (intact, name) = (std::fs::read(&file).unwrap(), file.file_name().unwrap().to_str().unwrap());
        std::fs::write(&file, [&[intact[0] ^ 1], &intact[1..]].concat()).unwrap();
        operator.fails_with(restore, &format!("{name}\" in \"b\" is damaged"));
        std::fs::write(&file, intact).unwrap();
    }
    operator.prints(restore, "restored table cairn.public.t as cairn.public.u");
    operator.prints("cairn sql -c 'SELECT sum(n) FROM u'", "5050");
    operator.fails_with("cairn backup create file:../b", "outside the external directory");
}

/// SeaweedFS on loopback, with one user and the bucket `backups`.
struct S3Server {
    process: Child,
    endpoint: String,
    _folder: TempDir,
}

const SECRET: &str = "s3cret+of/the-test";

impl S3Server {
    fn start() -> S3Server {
        let folder = tempfile::tempdir().unwrap();
        let credentials = format!(r#"[{{"accessKey": "tester", "secretKey": "{SECRET}"}}]"#);
        let identities =
            format!(r#"{{"identities": [{{"name": "t", "credentials": {credentials}, "actions": ["Admin"]}}]}}"#);
        std::fs::write(folder.path().join("s3.json"), identities).unwrap();
        let port = || process::free_address().rsplit_once(':').unwrap().1.to_owned();
        let (mut weed, s3_port, filer_port) = (Command::new("weed"), port(), port());
        weed.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        weed.args(["-master.volumeSizeLimitMB=16", "-volume.max=32", "-volume.minFreeSpace=0"]);
        weed.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", &format!("-s3.port={s3_port}")]);
        weed.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        weed.arg(format!("-filer.port={filer_port}"));
        for flag in
            ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port.grpc", "s3.port.grpc"]
        {
            weed.arg(format!("-{flag}={}", port()));
        }
        let process = weed.current_dir(&folder).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let mut server = S3Server { process, endpoint: format!("127.0.0.1:{s3_port}"), _folder: folder };
        while TcpStream::connect(&server.endpoint).is_err() {
            assert!(server.process.try_wait().unwrap().is_none(), "SeaweedFS has exited");
            std::thread::sleep(Duration::from_millis(100));
        }
        // A bucket is a folder of the filer.
        let (code, body) =
            process::http(reqwest::Method::POST, &format!("127.0.0.1:{filer_port}"), "/buckets/backups/");
        assert_eq!(code, 201, "{body}");
        server
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _status = self.process.wait();
    }
}

#[test]
#[cfg_attr(not(feature = "cloud"), ignore = "needs the feature cloud")]
fn the_nodes_write_to_s3_and_show_no_secret() {
    Command::new("weed").arg("--help").output().expect("this test needs SeaweedFS's `weed` on the PATH");
    let (server, source, target) = (S3Server::start(), Operator::new(), Operator::new());
    let url = |secret: &str| {
        format!(
            "'s3://backups/main?endpoint=http://{}&access_key_id=tester&secret_access_key={secret}'",
            server.endpoint
        )
    };
    let (right, wrong) = (url(SECRET), url("s3cret-but-wrong"));
    source.prints(&format!("{FILL}; cairn backup create {right}"), "full backup");
    source.prints(&format!("cairn sql -c 'DELETE FROM t WHERE n > 10'; cairn backup create {right}"), "incremental");
    source.prints(&format!("cairn backup verify {right}"), "(2 rows)");
    assert!(!source.fails_with(&format!("cairn backup list {wrong}"), "SignatureDoesNotMatch").contains("s3cret"));
    target.prints(&format!("cairn restore {right}; cairn sql -c 'SELECT sum(n) FROM t'"), " 55\n");
    let listed = source.shell("cairn job ls").unwrap();
    assert!(listed.contains("to s3://backups/main") && !listed.contains("s3cret"), "{listed}");
}
