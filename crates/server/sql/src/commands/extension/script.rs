//! Runs a script of an extension.

use std::sync::Arc;

use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::quote::quote_ident;
use catalog::{Catalog, ExtensionDescriptor};
use ddl::packages::Control;
use executor::BATCH_ROWS;
use executor::plpgsql::GrowStack;
use gateway::ddl_scope::RunningScript;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::statement::{Prepared, StatementContext};

/// Returns the arguments of its calls of `pg_extension_config_dump`. The settings that it changes are restored.
pub(super) async fn run(
    cx: &StatementContext,
    extension: &ExtensionDescriptor,
    required: &[Arc<ExtensionDescriptor>],
    control: &Control,
    text: &str,
) -> SqlResult<Vec<(Oid, String)>> {
    if let Some(encoding) = control.foreign_encoding.as_ref().filter(|_| !text.is_ascii()) {
        return Err(SqlError::not_supported(format!("an extension script in the encoding {encoding}")));
    }
    let (catalog, caller) = (cx.catalog(), cx.state().role());
    let mut names = vec![("@extowner@".to_owned(), &*caller.name)];
    names.extend((!control.is_relocatable).then(|| ("@extschema@".to_owned(), catalog.schema_name(extension.schema))));
    names.extend(required.iter().map(|it| (format!("@extschema:{}@", it.name), catalog.schema_name(it.schema))));
    let text = expand(text, control, &names)?;

    let mut values =
        vec![("search_path", search_path(&catalog, extension, required)), ("check_function_bodies", "off".to_owned())];
    if cx.state().active().notice_rank < settings::rank("warning") {
        values.push(("client_min_messages", "warning".to_owned()));
    }
    let values: Vec<(String, String)> = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let _restored = cx.preserve_settings();
    let _overridden = cx.override_settings(&values)?;
    // The caller has been authorised, so the extension is a trusted one.
    let _as_superuser = (!control.is_unprivileged && !catalog.is_superuser(caller.oid)).then(|| cx.act_as(ROOT));
    let script = Arc::new(RunningScript { extension: extension.oid, dumped: Default::default() });
    let _running = cx.state().ddl.script.enter(script.clone());
    execute(cx, &text).await.map_err(|error| locate(error, &text, extension))?;
    Ok(std::mem::take(&mut *script.dumped.lock()))
}

/// Runs statements, and discards their rows.
pub(super) async fn execute(cx: &StatementContext, text: &str) -> SqlResult<()> {
    let source: Arc<str> = text.into();
    for parsed in syntax::parse(text)? {
        let prepared = Arc::new(Prepared::parsed(source.clone(), parsed, Vec::new()));
        let mut execution = GrowStack::new(cx.start(&prepared, &[])).await?;
        while cx.guard(execution.next(BATCH_ROWS)).await?.is_some() {}
    }
    Ok(())
}

/// The temporary schema comes last, so that the caller's temporary objects hide nothing.
fn search_path(catalog: &Catalog, extension: &ExtensionDescriptor, required: &[Arc<ExtensionDescriptor>]) -> String {
    let others = required.iter().map(|it| it.schema).filter(|schema| *schema != PG_CATALOG);
    let names = [extension.schema].into_iter().chain(others).map(|schema| quote_ident(catalog.schema_name(schema)));
    names.chain(["pg_temp".to_owned()]).collect::<Vec<_>>().join(", ")
}

/// Empties the lines that keep psql from running the script, and replaces each placeholder by its name.
fn expand(text: &str, control: &Control, names: &[(String, &str)]) -> SqlResult<String> {
    let mut text: String =
        text.split_inclusive('\n').map(|line| if line.starts_with("\\echo") { "\n" } else { line }).collect();
    if let Some(path) = &control.module_pathname {
        text = text.replace("MODULE_PATHNAME", path);
    }
    // One pass, so that a name which looks like a placeholder stays a name.
    let (mut expanded, mut rest) = (String::with_capacity(text.len()), text.as_str());
    while let Some(at) = rest.find('@') {
        expanded.push_str(&rest[..at]);
        let (replacement, length) =
            match names.iter().find(|(placeholder, _)| rest[at..].starts_with(placeholder.as_str())) {
                Some((placeholder, name)) => (quoted(placeholder, name)?, placeholder.len()),
                None => ("@".to_owned(), 1),
            };
        expanded.push_str(&replacement);
        rest = &rest[at + length..];
    }
    Ok(expanded + rest)
}

/// A placeholder may stand in a literal or a comment, which the name must not end.
fn quoted(placeholder: &str, name: &str) -> SqlResult<String> {
    if name.contains(['"', '$', '\'', '\\', '\n', '\r']) || name.contains("*/") || name.contains("/*") {
        let message = format!("invalid character in the name \"{name}\" for {placeholder}");
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message));
    }
    Ok(quote_ident(name))
}

/// A position in the script would mean nothing in the client's statement.
fn locate(mut error: SqlError, text: &str, extension: &ExtensionDescriptor) -> SqlError {
    let line =
        error.0.position.take().map(|position| text.chars().take(position as usize).filter(|c| *c == '\n').count() + 1);
    let near = line.map(|line| format!(", near line {line}")).unwrap_or_default();
    error.in_context(format!("script of extension \"{}\" for version \"{}\"{near}", extension.name, extension.version))
}
