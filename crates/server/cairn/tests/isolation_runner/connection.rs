//! One session of a spec: a connection, the step that runs on it, and the messages that it has received meanwhile.

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::StreamExt;
use tokio::task::JoinHandle;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, Notification, SimpleQueryMessage};

use super::print;

pub struct Connection {
    client: Arc<Client>,
    pub pid: i32,
    async_messages: Arc<Mutex<AsyncMessages>>,
    step: Option<JoinHandle<String>>,
    /// The output of the step that has ended.
    printed: Option<String>,
}

/// The asynchronous messages that the server has sent.
#[derive(Default)]
struct AsyncMessages {
    notices: Vec<String>,
    notices_total: usize,
    notifications: Vec<Notification>,
}

impl Connection {
    pub async fn open(config: &Config) -> Result<Connection, String> {
        let (client, mut connection) = config.connect(NoTls).await.map_err(failure)?;
        let async_messages = Arc::new(Mutex::new(AsyncMessages::default()));
        let ear = async_messages.clone();
        tokio::spawn(async move {
            while let Some(Ok(message)) = futures::future::poll_fn(|cx| connection.poll_message(cx)).await {
                let async_messages = &mut *ear.lock();
                match message {
                    AsyncMessage::Notice(notice) => {
                        async_messages.notices.push(print::notice(&notice));
                        async_messages.notices_total += 1;
                    }
                    AsyncMessage::Notification(notification) => async_messages.notifications.push(notification),
                    _ => {}
                }
            }
        });
        let pid = client.query_one("SELECT pg_backend_pid()", &[]).await.map_err(failure)?.get(0);
        Ok(Connection { client: Arc::new(client), pid, async_messages, step: None, printed: None })
    }

    /// Runs `sql` to its end, and returns its rows as text or its error.
    pub async fn run(&self, sql: &str) -> Result<String, String> {
        let (text, failed) = collect(&self.client, sql).await;
        if failed { Err(text) } else { Ok(text) }
    }

    /// Asks the server whether one of `others` blocks `pid`.
    pub async fn is_blocked(&self, pid: i32, others: &str) -> Result<bool, String> {
        let question = format!("SELECT pg_catalog.pg_isolation_test_session_is_blocked({pid}, '{{{others}}}')");
        let answer = self.client.simple_query(&question).await.map_err(failure)?;
        let is_true = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => row.get(0) == Some("t"),
            _ => false,
        };
        Ok(answer.iter().any(is_true))
    }

    pub fn launch(&mut self, sql: &str) {
        let (client, sql) = (self.client.clone(), sql.to_owned());
        self.step = Some(tokio::spawn(async move { collect(&client, &sql).await.0 }));
    }

    /// Waits at most `limit` for the launched step, and returns whether it has ended.
    pub async fn ends_within(&mut self, limit: Duration) -> bool {
        if let Some(step) = &mut self.step {
            let Ok(printed) = tokio::time::timeout(limit, step).await else { return false };
            self.printed = Some(printed.expect("a step does not panic"));
            self.step = None;
        }
        true
    }

    /// Takes the output of the step that has ended.
    pub fn take_output(&mut self) -> String {
        self.printed.take().expect("a step was launched and has ended")
    }

    pub async fn cancel(&self) {
        // A failure is ignored, because the end of the step shows whether the request worked.
        let _sent = self.client.cancel_token().cancel_query(NoTls).await;
    }

    pub fn take_notices(&self) -> Vec<String> {
        std::mem::take(&mut self.async_messages.lock().notices)
    }

    pub fn notices_total(&self) -> usize {
        self.async_messages.lock().notices_total
    }

    pub fn take_notifications(&self) -> Vec<Notification> {
        std::mem::take(&mut self.async_messages.lock().notifications)
    }
}

/// All results of a message as isolationtester prints them, and whether it ended with an error.
async fn collect(client: &Client, sql: &str) -> (String, bool) {
    let mut out = String::new();
    let mut table: Option<print::Table> = None;
    let stream = match client.simple_query_raw(sql).await {
        Ok(stream) => stream,
        Err(error) => return (format!("{}\n", failure(error)), true),
    };
    let mut stream = std::pin::pin!(stream);
    while let Some(message) = stream.next().await {
        match message {
            Ok(SimpleQueryMessage::RowDescription(columns)) => {
                table = Some(print::Table::new(columns.iter().map(|column| column.name().to_owned())));
            }
            Ok(SimpleQueryMessage::Row(row)) => {
                if let Some(table) = &mut table {
                    table.push((0..row.len()).map(|column| row.get(column).unwrap_or_default().to_owned()));
                }
            }
            Ok(_) => {
                if let Some(table) = table.take() {
                    out.push_str(&table.text());
                }
            }
            Err(error) => {
                out.push_str(&failure(error));
                out.push('\n');
                return (out, true);
            }
        }
    }
    (out, false)
}

const CONNECTION_CLOSED: &str = "server closed the connection unexpectedly\n\
    \tThis probably means the server terminated abnormally\n\tbefore or while processing the request.\n";

/// Severity and primary message, as isolationtester shows an error: the rest may hold what differs from run to run.
fn failure(error: tokio_postgres::Error) -> String {
    match error.as_db_error() {
        // isolationtester reads on after a fatal error, and prints what libpq says about the closed connection.
        Some(error) if error.severity() == "FATAL" => format!("FATAL:  {}\n{CONNECTION_CLOSED}", error.message()),
        Some(error) => format!("{}:  {}", error.severity(), error.message()),
        None => format!("{error}"),
    }
}
