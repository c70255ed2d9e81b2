//! The stored record of a job. Field numbers are the format: add new ones, and never change one.

use bytes::Bytes;
use sqlstate::SqlError;

use crate::retry::Retries;

/// The size limit of a text in a record. Every node polls the records, and users control the text of statements and
/// errors.
const TEXT_BYTES_MAX: usize = 8192;

/// A job is quarantined after this many [crashes](Job::crashes).
pub(crate) const CRASHES_MAX: u32 = 5;

/// Times are Unix milliseconds of the oracle's clock.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Job {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The name of its [`JobKind`](crate::JobKind).
    #[prost(string, tag = "2")]
    pub kind: String,
    /// Shown to operators, so it has no secrets.
    #[prost(string, tag = "3")]
    pub description: String,
    #[prost(string, tag = "4")]
    pub user: String,
    #[prost(enumeration = "JobState", tag = "5")]
    pub state: i32,
    #[prost(uint64, tag = "6")]
    pub created_ms: u64,
    #[prost(uint64, optional, tag = "7")]
    pub finished_ms: Option<u64>,
    /// Set while a recurring job waits for its next run, or a quarantined one for its next attempt.
    #[prost(uint64, optional, tag = "8")]
    pub next_run_ms: Option<u64>,
    /// The node that holds the lease.
    #[prost(uint64, optional, tag = "9")]
    pub node: Option<u64>,
    /// Incremented whenever the lease is taken or revoked.
    #[prost(uint64, tag = "10")]
    pub epoch: u64,
    #[prost(uint64, tag = "11")]
    pub lease_expires_ms: u64,
    /// A client program holds the lease and does the work. The job fails if that lease expires.
    #[prost(bool, tag = "12")]
    pub is_client_driven: bool,
    /// From 0 to 1.
    #[prost(float, tag = "13")]
    pub progress: f32,
    /// Opaque to this crate.
    #[prost(bytes = "bytes", tag = "14")]
    pub checkpoint: Bytes,
    /// A sentence about the outcome, or about the last run of a recurring job.
    #[prost(string, optional, tag = "15")]
    pub result: Option<String>,
    #[prost(message, optional, tag = "16")]
    pub error: Option<JobError>,
    /// See [`NewJob::subject`].
    #[prost(uint64, optional, tag = "17")]
    pub subject: Option<u64>,
    /// The runs in a row that ended with the death of their node, without a new checkpoint.
    #[prost(uint32, tag = "20")]
    pub crashes: u32,
    /// True if it has failed, and the failure was not [dismissed](crate::Jobs::dismiss).
    #[prost(bool, tag = "30")]
    pub needs_attention: bool,
    #[prost(message, optional, boxed, tag = "31")]
    pub retries: Option<Box<Retries>>,
    /// See [`NewJob::role`].
    #[prost(uint32, optional, tag = "40")]
    pub role: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum JobState {
    Running = 0,
    Paused = 1,
    /// The job has failed or was canceled, and its effects are being undone.
    Reverting = 2,
    Succeeded = 3,
    Failed = 4,
    Canceled = 5,
}

/// A [`SqlError`] in a form that can be stored and sent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JobError {
    #[prost(string, tag = "1")]
    pub sqlstate: String,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(string, optional, tag = "3")]
    pub detail: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub hint: Option<String>,
}

/// The right to update a job, until another holder takes a higher epoch.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Lease {
    #[prost(uint64, tag = "1")]
    pub job: u64,
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

#[derive(Clone, Default)]
pub struct NewJob {
    pub kind: &'static str,
    pub description: String,
    pub user: String,
    /// The OID of `user`, if that role may control the job. Another role can take over a name.
    pub role: Option<u32>,
    /// The job's arguments. They may hold secrets: no view shows them, and they are deleted when the job ends.
    pub details: Bytes,
    pub is_client_driven: bool,
    /// What the job works on, such as a table. Only one unfinished job of a kind has the same subject.
    pub subject: Option<u64>,
}

impl Job {
    pub fn lease(&self) -> Lease {
        Lease { job: self.id, epoch: self.epoch }
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.state(), JobState::Succeeded | JobState::Failed | JobState::Canceled)
    }

    /// The state as `cairn.jobs` shows it.
    pub fn state_name(&self) -> &'static str {
        match self.state() {
            JobState::Running if self.next_run_ms.is_some() => "scheduled",
            JobState::Running => "running",
            JobState::Paused => "paused",
            JobState::Reverting => "reverting",
            JobState::Succeeded => "succeeded",
            JobState::Failed => "failed",
            JobState::Canceled => "canceled",
        }
    }

    /// The error of a job that has failed or was canceled.
    pub fn failure(&self) -> Option<SqlError> {
        let canceled = || SqlError::new(sqlstate::QUERY_CANCELED, format!("job {} was canceled", self.id));
        matches!(self.state(), JobState::Reverting | JobState::Failed | JobState::Canceled)
            .then(|| self.error.clone().map_or_else(canceled, SqlError::from))
    }

    /// True if a node should take the lease now.
    pub fn is_adoptable(&self, now_ms: u64) -> bool {
        let has_work = match self.state() {
            JobState::Running => self.next_run_ms.is_none_or(|next| next <= now_ms),
            JobState::Paused if self.is_quarantined() => self.next_run_ms.is_some_and(|next| next <= now_ms),
            JobState::Paused => self.is_client_driven,
            JobState::Reverting => true,
            JobState::Succeeded | JobState::Failed | JobState::Canceled => false,
        };
        has_work && self.lease_expires_ms <= now_ms
    }

    /// True if it is paused because its node kept dying.
    pub(crate) fn is_quarantined(&self) -> bool {
        self.state() == JobState::Paused && self.crashes >= CRASHES_MAX
    }

    pub(crate) fn succeed(&mut self, result: &str, now_ms: u64) {
        (self.result, self.error, self.progress) = (Some(result.to_owned()), None, 1.0);
        self.finish(JobState::Succeeded, now_ms);
    }

    pub(crate) fn finish(&mut self, state: JobState, now_ms: u64) {
        self.set_state(state);
        (self.finished_ms, self.checkpoint) = (Some(now_ms), Bytes::new());
        (self.needs_attention, self.retries) = (state == JobState::Failed, None);
    }

    pub(crate) fn revoke_lease(&mut self) {
        (self.epoch, self.node, self.lease_expires_ms) = (self.epoch + 1, None, 0);
    }
}

impl JobError {
    /// The message, the detail and the hint on one line.
    pub fn to_text(&self) -> String {
        let sentences: Vec<&str> = self.detail.iter().chain(&self.hint).map(String::as_str).collect();
        if sentences.is_empty() { self.message.clone() } else { format!("{}. {}", self.message, sentences.join(" ")) }
    }
}

impl From<&SqlError> for JobError {
    fn from(error: &SqlError) -> JobError {
        let message = abridged(&error.0.message);
        let (detail, hint) = (error.0.detail.as_deref().map(abridged), error.0.hint.as_deref().map(abridged));
        JobError { sqlstate: error.state().to_owned(), message, detail, hint }
    }
}

impl From<JobError> for SqlError {
    fn from(stored: JobError) -> SqlError {
        let mut error = SqlError::new(sqlstate::INTERNAL_ERROR, stored.message);
        if stored.sqlstate.len() == sqlstate::INTERNAL_ERROR.len() {
            error.0.state = sqlstate::SqlState::new(&stored.sqlstate);
        }
        (error.0.detail, error.0.hint) = (stored.detail, stored.hint);
        error
    }
}

/// Shortens a long text for a record, by removing its middle.
pub fn abridged(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    let [head, tail] = [TEXT_BYTES_MAX / 2, text.len() - TEXT_BYTES_MAX / 2].map(|at| text.floor_char_boundary(at));
    format!("{} ... {}", &text[..head], &text[tail..])
}
