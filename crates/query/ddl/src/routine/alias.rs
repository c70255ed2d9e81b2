//! Functions in the languages `internal` and `c` that give a built-in function another name or other attributes.
//!
//! Schemas use them to declare `unaccent` or `concat_ws` immutable for an index. Each becomes a SQL function that calls the
//! built-in one, so its types are checked and no library is loaded.

use catalog::RoutineDescriptor;
use functions::{FunctionEntry, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::RoutineBody;
use types::{Oid, SqlType};

use crate::Editor;

pub fn is_linked(language: &str) -> bool {
    matches!(language, "c" | "internal")
}

pub fn unsupported(language: &str) -> SqlError {
    SqlError::not_supported(format!("language \"{language}\""))
        .with_hint("Use sql or plpgsql, or name a built-in function that has the same types.")
}

/// The SQL body for `routine`.
pub fn body(editor: &Editor<'_>, routine: &RoutineDescriptor, language: &str, body: &RoutineBody) -> SqlResult<String> {
    editor
        .current_role()
        .require_superuser("create a function in this language")
        .map_err(|_| SqlError::permission_denied(format!("permission denied for language {language}")))?;
    let unsupported = || unsupported(language);
    let (library, symbol) = match (language, body) {
        ("internal", RoutineBody::Quoted(symbol)) => (None, symbol),
        ("c", RoutineBody::Quoted(file)) => (Some(file), &routine.name),
        ("c", RoutineBody::Linked { file, symbol }) => (Some(file), symbol),
        _ => return Err(unsupported()),
    };
    let extension = library.map(|file| file.trim_start_matches("$libdir/"));
    let inputs: Vec<Oid> = routine.inputs().map(|parameter| parameter.ty).collect();
    let is_variadic = routine.inputs().any(|parameter| parameter.mode == functions::ArgMode::Variadic);
    let fits = |entry: &&FunctionEntry| {
        let is_any = |ty: Oid| ty == SqlType::ANY.oid || functions::resolve::is_polymorphic(ty);
        (entry.source, entry.extension, entry.kind) == (symbol.trim(), extension, FunctionKind::Function)
            && entry.returns_set == routine.returns_set
            && (entry.result == routine.result || is_any(entry.result))
            && entry.args.len() == inputs.len()
            && entry.args.iter().zip(&inputs).all(|(wanted, given)| wanted == given || is_any(*wanted))
    };
    let entry = functions::all().iter().find(fits).ok_or_else(unsupported)?;
    let schema = match extension {
        None => "pg_catalog",
        Some(name) => {
            let installed = editor.catalog.extension(editor.database(), name);
            &installed.and_then(|it| editor.catalog.schema_by_oid(it.schema)).ok_or_else(unsupported)?.name
        }
    };
    let spreads = |number: usize| number == inputs.len() && is_variadic && entry.variadic.is_some();
    let args: Vec<String> = (1..=inputs.len())
        .map(|number| format!("{}${number}", if spreads(number) { "VARIADIC " } else { "" }))
        .collect();
    Ok(format!(
        "SELECT {}.{}({})",
        types::quote_identifier(schema),
        types::quote_identifier(entry.name),
        args.join(", ")
    ))
}
