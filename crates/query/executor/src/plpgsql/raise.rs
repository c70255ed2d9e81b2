//! RAISE and ASSERT.

use sqlstate::{Notice, SqlError, SqlResult, SqlState};
use syntax::plpgsql::ast::{FragmentId, Raise, RaiseLevel, RaiseOption};
use syntax::plpgsql::condition_code;

use super::Runtime;
use super::interpreter::Interpreter;

impl<R: Runtime> Interpreter<'_, R> {
    pub(super) async fn raise(&mut self, raise: &Raise) -> SqlResult<()> {
        if raise.condition.is_none() && raise.format.is_none() && raise.options.is_empty() {
            return Err(self.raise_again());
        }
        let fields = self.raised_fields(raise).await?;
        let (severity, default_state) = match raise.level {
            RaiseLevel::Exception => return Err(error_with(fields, sqlstate::RAISE_EXCEPTION)?),
            RaiseLevel::Warning => ("WARNING", sqlstate::WARNING),
            RaiseLevel::Notice => ("NOTICE", sqlstate::SUCCESSFUL_COMPLETION),
            RaiseLevel::Info => ("INFO", sqlstate::SUCCESSFUL_COMPLETION),
            RaiseLevel::Log => ("LOG", sqlstate::SUCCESSFUL_COMPLETION),
            RaiseLevel::Debug => ("DEBUG", sqlstate::SUCCESSFUL_COMPLETION),
        };
        let error = error_with(fields, default_state)?.in_context(self.context_at(self.position));
        self.runtime.notice(Notice { severity, error })
    }

    /// The error that is being handled, as if it had not been caught.
    fn raise_again(&mut self) -> SqlError {
        let Some(handled) = &self.handled_error else {
            let message = "RAISE without parameters cannot be used outside an exception handler";
            return SqlError::new(sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER, message);
        };
        self.position = handled.position;
        handled.error.clone()
    }

    async fn raised_fields(&mut self, raise: &Raise) -> SqlResult<Vec<(RaiseOption, String)>> {
        let mut fields = Vec::from_iter(raise.condition.clone().map(|condition| (RaiseOption::Errcode, condition)));
        if let Some(format) = &raise.format {
            fields.push((RaiseOption::Message, self.format_message(format, &raise.arguments).await?));
        }
        for &(option, value) in &raise.options {
            let is_null = || SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null");
            let value = self.evaluate_text(value).await?.ok_or_else(is_null)?;
            if fields.iter().any(|field| field.0 == option) {
                return Err(SqlError::new(
                    sqlstate::SYNTAX_ERROR,
                    format!("RAISE option already specified: {}", option.name()),
                ));
            }
            fields.push((option, value));
        }
        Ok(fields)
    }

    async fn format_message(&mut self, mut format: &str, arguments: &[FragmentId]) -> SqlResult<String> {
        let (mut message, mut arguments) = (String::new(), arguments.iter());
        while let Some((before, after)) = format.split_once('%') {
            types::size::reserve_length(message.len())?;
            message.push_str(before);
            format = after;
            if let Some(after) = after.strip_prefix('%') {
                message.push('%');
                format = after;
            } else if let Some(&argument) = arguments.next() {
                message.push_str(self.evaluate_text(argument).await?.as_deref().unwrap_or("<NULL>"));
            }
        }
        Ok(message + format)
    }

    pub(super) async fn assert(&mut self, condition: FragmentId, message: Option<FragmentId>) -> SqlResult<()> {
        if !self.evaluator.is_on("plpgsql.check_asserts", true)? || self.holds(condition).await? {
            return Ok(());
        }
        let message = match message {
            Some(message) => self.evaluate_text(message).await?,
            None => None,
        };
        Err(SqlError::new(sqlstate::ASSERT_FAILURE, message.as_deref().unwrap_or("assertion failed")))
    }
}

/// Builds an error with the given fields. Without a message, the condition as it was written becomes the message.
fn error_with(fields: Vec<(RaiseOption, String)>, default_state: &'static str) -> SqlResult<SqlError> {
    let mut error = SqlError::new(default_state, "");
    let (failure, mut message, mut condition) = (&mut *error.0, None, None);
    for (option, value) in fields {
        let field = match option {
            RaiseOption::Errcode => &mut condition,
            RaiseOption::Message => &mut message,
            RaiseOption::Detail => &mut failure.detail,
            RaiseOption::Hint => &mut failure.hint,
            RaiseOption::Column => &mut failure.column,
            RaiseOption::Constraint => &mut failure.constraint,
            RaiseOption::Datatype => &mut failure.data_type,
            RaiseOption::Table => &mut failure.table,
            RaiseOption::Schema => &mut failure.schema,
        };
        *field = Some(value);
    }
    if let Some(condition) = condition.as_deref().filter(|&code| code != sqlstate::SUCCESSFUL_COMPLETION) {
        failure.state = SqlState::new(condition_code(condition)?);
    }
    failure.message = message.or(condition).unwrap_or_else(|| default_state.to_owned());
    Ok(error)
}

/// A field of an error, or the empty string if it is not set.
pub(super) fn error_field(error: &SqlError, field: RaiseOption) -> &str {
    let value = match field {
        RaiseOption::Errcode => return error.state(),
        RaiseOption::Message => return &error.0.message,
        RaiseOption::Detail => &error.0.detail,
        RaiseOption::Hint => &error.0.hint,
        RaiseOption::Column => &error.0.column,
        RaiseOption::Constraint => &error.0.constraint,
        RaiseOption::Datatype => &error.0.data_type,
        RaiseOption::Table => &error.0.table,
        RaiseOption::Schema => &error.0.schema,
    };
    value.as_deref().unwrap_or_default()
}
