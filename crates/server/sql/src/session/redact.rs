//! Keeps passwords out of errors, which clients write to their own logs.

use sqlstate::SqlError;

const NEAR: &str = " at or near \"";

/// `text` is the client's statement.
pub fn without_secrets(mut error: SqlError, text: &str) -> SqlError {
    let failure = &mut *error.0;
    let statement = failure.internal_query.as_deref().unwrap_or(text);
    let is_long = statement.len() > syntax::QUOTED_BYTES_MAX;
    if let Some((message, token)) =
        failure.message.split_once(NEAR).filter(|_| is_long || syntax::is_sensitive(statement))
    {
        let follows_keyword =
            || statement.to_lowercase().contains(&format!("password {}", token.trim_end_matches('"').to_lowercase()));
        if token.contains(['\'', '$']) || follows_keyword() {
            failure.message = message.to_owned();
        }
    }
    if let Some(query) = failure.internal_query.as_mut().filter(|query| is_long || syntax::is_sensitive(query)) {
        *query = if is_long { syntax::abridge(query) } else { syntax::redact(query).into_owned() };
        failure.internal_position = None;
    }
    // CONTEXT quotes statements among other text, so it cannot be split into tokens.
    if let Some(context) = failure.context.as_mut().filter(|context| syntax::is_sensitive(context))
        && let (Some(first), Some(last)) = (context.find(['\'', '$']), context.rfind(['\'', '$']))
    {
        context.replace_range(first..=last, "'[redacted]'");
    }
    error
}
