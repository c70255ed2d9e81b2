//! The other end of a COPY: the client, or a file of the server.

use bytes::Bytes;
use catalog::Catalog;
use catalog::builtin::roles::{READ_SERVER_FILES, WRITE_SERVER_FILES};
use env::BoxFuture;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CopyFormat, CopyStatement, CopyTarget};

use crate::statement::server_file::ServerFile;
use crate::statement::{Output, ResultWriter, StatementContext};

/// A channel that is not open yet. A file is not touched until the statement has been checked.
pub enum Peer<'a, 'o> {
    Client(&'a mut ResultWriter<'o>),
    File(&'a str),
}

pub enum Channel<'a> {
    Client(&'a mut dyn Output),
    File(ServerFile),
}

impl<'a, 'o> Peer<'a, 'o> {
    pub fn of(copy: &'a CopyStatement, client: Option<&'a mut ResultWriter<'o>>) -> SqlResult<Peer<'a, 'o>> {
        match (&copy.target, client) {
            (CopyTarget::File(path), _) => Ok(Peer::File(path)),
            (CopyTarget::Client, Some(client)) => Ok(Peer::Client(client)),
            (CopyTarget::Client, None) => {
                Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot COPY to/from client in a function"))
            }
            (CopyTarget::Program(_), _) => Err(SqlError::not_supported("COPY with a program of the server")
                .with_hint("Use COPY FROM STDIN or TO STDOUT, or psql's \\copy.")),
        }
    }

    /// `is_source` is true for COPY FROM.
    pub fn authorize(&self, cx: &StatementContext, catalog: &Catalog, is_source: bool) -> SqlResult<()> {
        let (role, name, direction) = match is_source {
            true => (READ_SERVER_FILES, "pg_read_server_files", "from"),
            false => (WRITE_SERVER_FILES, "pg_write_server_files", "to"),
        };
        if matches!(self, Peer::Client(_)) || cx.principal(catalog).has_privileges_of(role) {
            return Ok(());
        }
        let message = format!("must be superuser or have privileges of the {name} role to COPY {direction} a file");
        Err(SqlError::permission_denied(message)
            .with_hint("Anyone can COPY to stdout or from stdin. psql's \\copy command also works for anyone."))
    }

    pub async fn source(self, cx: &StatementContext, format: CopyFormat, columns: usize) -> SqlResult<Channel<'a>> {
        match self {
            Peer::File(path) => ServerFile::open(cx, path).await.map(Channel::File),
            Peer::Client(client) => {
                let out = client.begin_copy();
                out.copy_in(format, columns).await?;
                Ok(Channel::Client(out))
            }
        }
    }

    pub async fn sink(self, cx: &StatementContext, format: CopyFormat, columns: usize) -> SqlResult<Channel<'a>> {
        match self {
            Peer::File(path) => ServerFile::create(cx, path).await.map(Channel::File),
            Peer::Client(client) => {
                let out = client.begin_copy();
                out.copy_out(format, columns)?;
                Ok(Channel::Client(out))
            }
        }
    }
}

impl Channel<'_> {
    /// `ends` holds the end offset of each row in `data`.
    pub async fn send(&mut self, data: &[u8], ends: &[usize]) -> SqlResult<()> {
        match self {
            Channel::Client(out) => out.copy_out_all(data, ends).await,
            Channel::File(file) => file.write(data.to_vec()).await,
        }
    }

    pub fn finish_sending(self) -> SqlResult<()> {
        match self {
            Channel::Client(out) => out.copy_out_done(),
            Channel::File(_) => Ok(()),
        }
    }
}

impl copy::Source for Channel<'_> {
    fn receive(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        match self {
            Channel::Client(out) => out.copy_data(),
            Channel::File(file) => Box::pin(async move { Ok(file.read().await?.map(Bytes::from)) }),
        }
    }
}
