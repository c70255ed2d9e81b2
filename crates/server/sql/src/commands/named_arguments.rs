//! Matches the arguments of a `CALL cairn.…` with the parameters of its procedure.

use sqlstate::{SqlError, SqlResult};
use syntax::ast::Call;

/// The parameter of each argument. Only the first of the `known` ones is required.
pub fn parameters_of<'a>(procedure: &str, known: &[&'a str], call: &'a Call) -> SqlResult<Vec<&'a str>> {
    let mut given: Vec<&str> = known.iter().copied().take(call.args.len() - call.arg_names.len()).collect();
    for name in call.arg_names.iter().map(|name| name.as_str()) {
        if known.contains(&name) && !given.contains(&name) {
            given.push(name);
        }
    }
    if given.len() == call.args.len() && known.first().is_none_or(|first| given.contains(first)) {
        return Ok(given);
    }
    let message = format!("procedure cairn.{procedure} with these arguments does not exist");
    Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, message).with_hint(format!("It takes ({}).", known.join(", "))))
}
