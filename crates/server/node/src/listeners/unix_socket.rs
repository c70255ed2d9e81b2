//! The Unix socket for SQL clients, and the user of the operating system behind each of its connections.

use std::ffi::CStr;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::Env;
use pgfront::Front;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use super::{ACCEPT_RETRY, listen_error};
use crate::NodeError;

/// Removes its file when dropped.
pub(super) struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl UnixSocket {
    /// Listens under the name that libpq derives from the port.
    pub async fn bind(directory: &Path, port: u16) -> Result<UnixSocket, NodeError> {
        let path = directory.join(format!(".s.PGSQL.{port}"));
        UnixSocket::bind_at(&path).await.map_err(|error| listen_error(&path.display().to_string(), &error))
    }

    async fn bind_at(path: &Path) -> io::Result<UnixSocket> {
        // A killed process leaves its socket behind. Any other file stays, and so does a socket that is in use.
        if fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket())
            && UnixStream::connect(path).await.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        {
            fs::remove_file(path)?;
        }
        let socket = UnixSocket { listener: UnixListener::bind(path)?, path: path.to_owned() };
        // As in PostgreSQL, the permissions of the directory decide which users can connect.
        fs::set_permissions(path, Permissions::from_mode(0o777))?;
        Ok(socket)
    }

    /// Runs until the process stops, or fails to start.
    pub async fn accept_clients(self, env: Env, front: Arc<Front>, mut listening: watch::Receiver<bool>) {
        loop {
            let accepted = tokio::select! {
                biased;
                _stopped = listening.wait_for(|listening| !*listening) => return,
                accepted = self.listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, _)) => env.spawn("client", serve(stream, env.clone(), front.clone())),
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    env.sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.path)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, "the Unix socket could not be removed");
        }
    }
}

async fn serve(stream: UnixStream, env: Env, front: Arc<Front>) {
    let id = stream.peer_cred().ok().map(|credentials| credentials.uid());
    let user = env.blocking(move || id.and_then(user_name)).await;
    front.serve_local(stream, user.unwrap_or_default()).await;
}

/// It blocks, because the system may ask a directory service.
fn user_name(id: libc::uid_t) -> Option<String> {
    let (mut entry, mut strings) = (MaybeUninit::<libc::passwd>::uninit(), vec![0_u8; 16 << 10]);
    let mut found: *mut libc::passwd = std::ptr::null_mut();
    // SAFETY: the call writes only to `entry`, to `found`, and to `strings` up to the given length.
    let code =
        unsafe { libc::getpwuid_r(id, entry.as_mut_ptr(), strings.as_mut_ptr().cast(), strings.len(), &raw mut found) };
    if code != 0 || found.is_null() {
        return None;
    }
    // SAFETY: `found` points to `entry`, whose name is a terminated string within `strings`.
    let name = unsafe { CStr::from_ptr((*found).pw_name) };
    name.to_str().ok().map(str::to_owned)
}
