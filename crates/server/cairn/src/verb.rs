//! What all verbs share: their error, their runtime and the limit of their durations.

/// The largest duration of any argument, a year, so that adding it to a clock cannot overflow.
pub const SECONDS_MAX: u64 = 365 * 24 * 3600;

/// The error of a verb: one sentence, with advice where there is any.
#[derive(Debug)]
pub struct Failure(pub String);

impl Failure {
    pub fn new(sentence: impl Into<String>) -> Failure {
        Failure(sentence.into())
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Failure {
        let mut sentence = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            let cause_text = cause.to_string();
            if !sentence.contains(&cause_text) {
                sentence.push_str(": ");
                sentence.push_str(&cause_text);
            }
            source = cause.source();
        }
        Failure(sentence)
    }
}

/// Runs a client verb on a runtime with one thread.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}
