//! The notifications that wait for one session, which takes them only between transactions.

use env::sync::Mutex;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::Notify;

use crate::Notification;

/// A session that falls further behind is terminated. Sessions share the texts, so this is not a cost per session.
const BYTES_MAX: usize = 256 << 20;

#[derive(Default)]
pub(crate) struct Mailbox {
    contents: Mutex<Contents>,
    changed: Notify,
}

#[derive(Default)]
struct Contents {
    notifications: Vec<Notification>,
    bytes: usize,
    /// Why notifications were lost.
    failure: Option<SqlError>,
}

impl Mailbox {
    pub fn push(&self, notification: &Notification) {
        let mut contents = self.contents.lock();
        if contents.failure.is_some() {
            return;
        }
        contents.bytes += size_of::<Notification>() + notification.channel.len() + notification.payload.len();
        contents.notifications.push(notification.clone());
        let is_full = contents.bytes > BYTES_MAX;
        drop(contents);
        if is_full {
            let error = SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many notifications in the NOTIFY queue")
                .with_hint("A listening session must read from its connection and keep its transactions short.");
            return self.fail(error);
        }
        self.changed.notify_one();
    }

    pub fn fail(&self, error: SqlError) {
        *self.contents.lock() = Contents { failure: Some(error), ..Contents::default() };
        self.changed.notify_one();
    }

    pub fn take(&self) -> SqlResult<Vec<Notification>> {
        let mut contents = self.contents.lock();
        match &contents.failure {
            Some(error) => Err(error.clone()),
            None => Ok(std::mem::take(&mut *contents).notifications),
        }
    }

    /// Completes when there is a notification or a failure to take.
    pub async fn filled(&self) {
        while self.is_empty() {
            self.changed.notified().await;
        }
    }

    /// How full it is, from 0 to 1.
    pub fn usage(&self) -> f64 {
        self.contents.lock().bytes as f64 / BYTES_MAX as f64
    }

    fn is_empty(&self) -> bool {
        let contents = self.contents.lock();
        contents.notifications.is_empty() && contents.failure.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overflow_is_an_error_and_not_a_gap() {
        let notification = Notification { sender: 1, channel: "c".into(), payload: "x".repeat(1 << 20).into() };
        let mailbox = Mailbox::default();
        (0..255).for_each(|_| mailbox.push(&notification));
        assert_eq!(mailbox.take().map(|taken| taken.len()), Ok(255));
        (0..257).for_each(|_| mailbox.push(&notification));
        assert_eq!(mailbox.take().unwrap_err().state(), "54000");
    }
}
