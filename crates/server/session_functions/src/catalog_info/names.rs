//! Input and output of the `reg*` types, under the session's search path.

use catalog::quote::split_name;
use catalog::{Named, TextSearchKind};
use functions::ExprDefinitions;
use sqlstate::{SqlError, SqlResult};
use types::{Environment, Oid, SqlType};

use crate::{Functions, eval_error};

impl Functions {
    /// The OID that a name stands for as a value of the type `kind`; `None` if there is no such object.
    pub(crate) fn resolve_name_of(&self, kind: SqlType, text: &str) -> SqlResult<Option<u32>> {
        let found = match kind {
            SqlType::REGTYPE => self.type_named(text).map(Some).or_else(|error| match error.state() {
                sqlstate::UNDEFINED_OBJECT | sqlstate::INVALID_SCHEMA_NAME => Ok(None),
                _ => Err(error),
            }),
            SqlType::REGPROCEDURE | SqlType::REGOPERATOR => self.overload_named(kind, text),
            _ => self.object_named(kind, text),
        };
        found.map(|oid| oid.map(|oid| oid.0)).map_err(eval_error)
    }

    /// The text of an OID as a value of the type `kind`; `None` if there is no such object.
    pub(crate) fn name_of(&self, kind: SqlType, oid: u32) -> Option<String> {
        let name = self.deparser().registered_name(kind, self.local(Oid(oid))?)?;
        if !self.quotes_all_identifiers() {
            return Some(name);
        }
        // The other kinds have keywords and operators in their names, which `types` prints itself.
        let is_plain = matches!(kind, SqlType::REGCLASS | SqlType::REGNAMESPACE | SqlType::REGROLE | SqlType::REGPROC);
        match split_name(&name).ok().filter(|_| is_plain) {
            Some(parts) => Some(parts.iter().map(|part| self.quote_identifier(part)).collect::<Vec<_>>().join(".")),
            None => self.catalog.object(Oid(oid)).map(|_| name),
        }
    }

    fn type_named(&self, text: &str) -> SqlResult<Oid> {
        Ok(self.written_type(text)?.oid)
    }

    /// The schema and the last part of a name.
    fn qualified(&self, text: &str) -> SqlResult<(Option<String>, String)> {
        let mut parts = split_name(text)?;
        let (name, schema) = (parts.pop().unwrap_or_default(), parts.pop());
        self.catalog.check_schema_usage(self.path(), schema.as_deref())?;
        match &parts[..] {
            [] => Ok((schema, name)),
            [database] if **database == *self.state.database.name => Ok((schema, name)),
            [_] => Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("cross-database references are not implemented: {text}"),
            )),
            _ => Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                format!("improper qualified name (too many dotted names): {text}"),
            )),
        }
    }

    fn object_named(&self, kind: SqlType, text: &str) -> SqlResult<Option<Oid>> {
        let (catalog, path) = (&self.catalog, self.path());
        let (schema, name) = self.qualified(text)?;
        let schema = schema.as_deref();
        Ok(match kind {
            SqlType::REGCLASS => catalog.resolve_name(path, schema, &name).map(Named::oid),
            SqlType::REGNAMESPACE | SqlType::REGROLE if schema.is_some() => {
                return Err(SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax"));
            }
            SqlType::REGNAMESPACE => catalog.schema(path.database, &name).map(|schema| schema.oid),
            SqlType::REGROLE => catalog.role(&name).map(|role| role.oid),
            SqlType::REGCONFIG | SqlType::REGDICTIONARY => TextSearchKind::of_type(kind)
                .and_then(|kind| catalog.resolve_text_search(path, kind, schema, &name))
                .map(|found| found.oid),
            SqlType::REGCOLLATION => catalog.collation_oid(path, schema, &name),
            SqlType::REGPROC | SqlType::REGOPER => match &self.overloads(kind == SqlType::REGOPER, schema, &name)[..] {
                [] => None,
                [(first, args), others @ ..] if others.iter().all(|(_, hidden)| hidden == args) => Some(*first),
                _ if kind == SqlType::REGOPER => return Err(ambiguous(format!("more than one operator named {text}"))),
                _ => return Err(ambiguous(format!("more than one function named \"{text}\""))),
            },
            _ => None,
        })
    }

    /// Resolves `name(type, type)`.
    fn overload_named(&self, kind: SqlType, text: &str) -> SqlResult<Option<Oid>> {
        let (name, args) = split_signature(text)?;
        let is_operator = kind == SqlType::REGOPERATOR;
        let ty = |arg: &str| {
            if is_operator && arg.trim().eq_ignore_ascii_case("none") { Ok(Oid(0)) } else { self.type_named(arg) }
        };
        let wanted = args.into_iter().map(ty).collect::<SqlResult<Vec<Oid>>>()?;
        let (schema, name) = self.qualified(name)?;
        Ok(self
            .overloads(is_operator, schema.as_deref(), &name)
            .into_iter()
            .find(|(_, args)| *args == wanted)
            .map(|(oid, _)| oid))
    }

    /// The functions or operators of a name with their input types, in the order of the search path.
    fn overloads(&self, is_operator: bool, schema: Option<&str>, name: &str) -> Vec<(Oid, Vec<Oid>)> {
        let definitions = self.catalog.definitions(self.path());
        if is_operator {
            let operators = definitions.operators(schema, name).into_iter();
            return operators
                .map(|operator| (operator.oid, vec![operator.left.unwrap_or_default(), operator.right]))
                .collect();
        }
        let signature = |function: functions::Function| {
            let oid = Oid(function.id().0);
            (oid, self.catalog.routine(oid).map_or_else(|| function.args().to_vec(), |routine| routine.signature()))
        };
        definitions.functions(schema, name).into_iter().map(signature).collect()
    }
}

fn ambiguous(message: String) -> SqlError {
    SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, message)
}

/// The name and the arguments of `name(type, type)`.
fn split_signature(text: &str) -> SqlResult<(&str, Vec<&str>)> {
    let expected =
        |side: &str| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("expected a {side} parenthesis"));
    let (mut is_quoted, mut depth) = (false, 0);
    let mut is_delimiter = |c: char, delimiter: char| {
        is_quoted ^= c == '"';
        let is_found = c == delimiter && !is_quoted && depth == 0;
        if !is_quoted && !is_found {
            depth += i32::from(c == '(') - i32::from(c == ')');
        }
        is_found
    };
    let (name, args) = text.split_once(|c| is_delimiter(c, '(')).ok_or_else(|| expected("left"))?;
    let args = args.trim_end().strip_suffix(')').ok_or_else(|| expected("right"))?.trim();
    Ok((name, args.split_terminator(|c| is_delimiter(c, ',')).collect()))
}
