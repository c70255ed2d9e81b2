//! The control file of an extension. It has the syntax of `postgresql.conf`.

use catalog::quote::split_identifiers;
use sqlstate::{SqlError, SqlResult};
use types::encoding::Encoding;
use types::io::parse_bool;

#[derive(Clone, Debug, Default)]
pub struct Control {
    pub directory: Option<String>,
    pub default_version: Option<String>,
    pub comment: Option<String>,
    pub module_pathname: Option<String>,
    pub schema: Option<String>,
    pub requires: Vec<String>,
    pub no_relocate: Vec<String>,
    /// `superuser = false`: any role may run the scripts, with its own privileges.
    pub is_unprivileged: bool,
    pub is_trusted: bool,
    pub is_relocatable: bool,
    /// The encoding of the scripts, if it is not UTF-8.
    pub foreign_encoding: Option<String>,
}

impl Control {
    /// This control with the parameters of a file. `file` is its name, for errors.
    pub fn with(mut self, text: &str, file: &str) -> SqlResult<Control> {
        let syntax_error = |message: String| SqlError::new(sqlstate::SYNTAX_ERROR, message);
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !is_blank(line)) {
            let malformed = || syntax_error(format!("syntax error in file \"{file}\" line {number}"));
            let (name, value) = assignment(line).ok_or_else(malformed)?;
            match name {
                "directory" => self.directory = Some(value),
                "default_version" => self.default_version = Some(value),
                "comment" => self.comment = Some(value),
                "module_pathname" => self.module_pathname = Some(value),
                "schema" => self.schema = Some(value),
                "requires" => self.requires = names(&value)?,
                "no_relocate" => self.no_relocate = names(&value)?,
                "superuser" => self.is_unprivileged = !boolean(name, &value)?,
                "trusted" => self.is_trusted = boolean(name, &value)?,
                "relocatable" => self.is_relocatable = boolean(name, &value)?,
                "encoding" => {
                    self.foreign_encoding =
                        Some(value).filter(|it| Encoding::named(it).map(Encoding::name) != Some("UTF8"))
                }
                _ => return Err(syntax_error(format!("unrecognized parameter \"{name}\" in file \"{file}\""))),
            }
        }
        if self.is_relocatable && self.schema.is_some() {
            return Err(syntax_error(
                "parameter \"schema\" cannot be specified when \"relocatable\" is true".to_owned(),
            ));
        }
        Ok(self)
    }
}

fn is_blank(text: &str) -> bool {
    text.trim_start().chars().next().is_none_or(|first| first == '#')
}

/// `name [=] value [# comment]`
fn assignment(line: &str) -> Option<(&str, String)> {
    let line = line.trim_start();
    let (name, rest) = line.split_at(line.find(|c: char| c == '=' || c.is_whitespace())?);
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest).trim_start();
    let Some(quoted) = rest.strip_prefix('\'') else {
        let (value, rest) = rest.split_at(rest.find(|c: char| c == '#' || c.is_whitespace()).unwrap_or(rest.len()));
        return (!value.is_empty() && is_blank(rest)).then(|| (name, value.to_owned()));
    };
    let (mut value, mut chars) = (String::new(), quoted.chars());
    loop {
        value.push(match chars.next()? {
            '\'' if chars.as_str().starts_with('\'') => chars.next()?,
            '\'' => break,
            '\\' => match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            other => other,
        });
    }
    is_blank(chars.as_str()).then_some((name, value))
}

fn names(list: &str) -> SqlResult<Vec<String>> {
    if list.trim().is_empty() { Ok(Vec::new()) } else { split_identifiers(list, ',') }
}

fn boolean(name: &str, value: &str) -> SqlResult<bool> {
    let message = || format!("parameter \"{name}\" requires a Boolean value");
    parse_bool(value).ok_or_else(|| SqlError::invalid_parameter(message()))
}
