//! A scratch PostgreSQL server to compare with.

use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use super::bed::Bed;
use crate::cluster::Session;
use crate::error::{Context, Result, ensure};
use crate::system::job::{self, Job};
use crate::system::{is_root, wait};

/// PostgreSQL refuses to run as root.
const UNPRIVILEGED_USER: u32 = 65534;

pub struct Postgres {
    pub url: String,
    server: Job,
}

impl Postgres {
    /// `binaries` is the directory of its programs.
    pub fn start(bed: &Bed, binaries: &Path) -> Result<Postgres> {
        let (data, port) = (bed.dir().join("postgres"), bed.shape(1).base_port + 50);
        std::fs::create_dir(&data)?;
        if is_root() {
            std::fs::set_permissions(bed.dir(), PermissionsExt::from_mode(0o711))?;
            chown(&data, Some(UNPRIVILEGED_USER), Some(UNPRIVILEGED_USER))?;
        }
        let program = |name: &str, flags: &str| {
            let mut command = Command::new(binaries.join(name));
            command.arg("-D").arg(&data).args(flags.split(' ')).current_dir("/").env_clear();
            if is_root() {
                command.uid(UNPRIVILEGED_USER).gid(UNPRIVILEGED_USER);
            }
            command
        };
        job::run(&mut program("initdb", "-A trust -U root")).or_unsupported("cannot set up PostgreSQL")?;
        let flags = format!("-h 127.0.0.1 -p {port} --unix_socket_directories= --shared_buffers=1GB");
        let mut postgres = Postgres {
            url: format!("postgresql://root@127.0.0.1:{port}/postgres"),
            server: Job::start(&mut program("postgres", &flags))?,
        };
        wait::until("PostgreSQL to start", 60, || {
            ensure(postgres.server.is_running()?, postgres.server.output()?)?;
            Ok(Session::connect(&postgres.url).is_ok())
        })?;
        Ok(postgres)
    }
}

impl Drop for Postgres {
    /// SIGKILL would leave its shared memory behind.
    fn drop(&mut self) {
        self.server.terminate(libc::SIGQUIT);
    }
}
