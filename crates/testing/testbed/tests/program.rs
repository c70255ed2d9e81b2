//! The programs under test.

use std::path::{Path, PathBuf};
use std::process::Command;

const TESTBED: &str = env!("CARGO_BIN_EXE_testbed");

/// Below the ports that the kernel hands out, and different for test runs that share a machine.
pub fn base_port() -> u32 {
    10_000 + std::process::id() % 20 * 250
}

/// Cargo builds it only together with the tests of the crate `cairn`.
pub fn cairn() -> PathBuf {
    let path = Path::new(TESTBED).with_file_name("cairn");
    assert!(path.is_file(), "there is no {}: run `make test TESTS=\"-p testbed -p cairn\"`", path.display());
    path
}

/// `arguments` are separated by spaces. It inherits no variable.
pub fn testbed(arguments: &str) -> Command {
    let mut command = Command::new(TESTBED);
    command.env_clear().args(arguments.split(' '));
    command
}

/// Runs a command, and checks its exit code and a part of its output.
#[track_caller]
pub fn expect(command: &mut Command, code: i32, text: &str) {
    let output = command.output().expect("the program runs");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && printed.contains(text), "{command:?}: {}, {printed}", output.status);
}
