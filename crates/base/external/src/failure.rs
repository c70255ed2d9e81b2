//! Interprets the errors of `object_store`: their cause, and whether a later attempt may succeed.

use std::error::Error;
use std::io::ErrorKind;

use sqlstate::SqlError;

/// The detail of an error for which [`is_outage`] is true.
const UNAVAILABLE: &str = "The storage is unavailable.";

/// The codes of temporary errors that S3 may send without a status of 500 or above.
const TEMPORARY_CODES: [&str; 3] = ["RequestTimeout", "InternalError", "SlowDown"];

/// True if a store was unreachable or overloaded. False if it has refused the request, as for a wrong key.
pub fn is_outage(error: &SqlError) -> bool {
    error.state() == sqlstate::IO_ERROR && error.0.detail.as_deref() == Some(UNAVAILABLE)
}

pub(crate) fn outage(message: String) -> SqlError {
    SqlError::new(sqlstate::IO_ERROR, message).with_detail(UNAVAILABLE)
}

/// An error with this message, classified by `error`.
pub(crate) fn classified(error: &object_store::Error, message: String) -> SqlError {
    use ErrorKind::*;
    match io_error(error).map(std::io::Error::kind) {
        Some(StorageFull | QuotaExceeded) => SqlError::new(sqlstate::DISK_FULL, message),
        Some(TimedOut | HostUnreachable | NetworkUnreachable | NetworkDown | StaleNetworkFileHandle) => outage(message),
        _ if is_temporary(&full_text(error)) => outage(message),
        _ => SqlError::new(sqlstate::IO_ERROR, message),
    }
}

/// The library keeps the type of a request's error private, so only the text has the status.
fn is_temporary(text: &str) -> bool {
    let status = text.split_once("non-2xx status code: ").and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
    // 501 stands for a feature that the server lacks.
    status.map_or(text.contains("HTTP error: "), |status| matches!(status, 408 | 429 | 500 | 502..))
        || TEMPORARY_CODES.iter().any(|code| text.contains(code))
}

/// The most specific description: the operating system's, that of an XML error response, or else the full text.
pub(crate) fn cause(error: &object_store::Error) -> String {
    if let Some(io_error) = io_error(error) {
        return io_error.to_string();
    }
    let text = full_text(error);
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let summary = element("Code").zip(element("Message")).map(|(code, message)| format!("{code}: {message}"));
    summary.unwrap_or(text)
}

/// A server may quote the request in its error response.
pub(crate) fn without_secrets(text: String, secrets: &[String]) -> String {
    secrets.iter().fold(text, |text, secret| text.replace(secret, "***"))
}

/// Some errors quote their source, and others do not.
fn full_text(error: &object_store::Error) -> String {
    let append = |text: String, source: String| if text.contains(&source) { text } else { format!("{text}: {source}") };
    sources(error).map(ToString::to_string).fold(error.to_string(), append)
}

fn io_error(error: &object_store::Error) -> Option<&std::io::Error> {
    sources(error).filter_map(|source| source.downcast_ref()).last()
}

fn sources(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(error.source(), |&source| source.source())
}
