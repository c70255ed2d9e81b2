//! Finds a password: among the parameters, in `~/.pgpass`, or by asking on the terminal.

use std::io::IsTerminal;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Once, PoisonError};

use super::parameters::Parameters;
use crate::verb::Failure;

#[derive(Clone)]
pub struct Passwords {
    given: Option<String>,
    file: Option<PathBuf>,
    /// Shared by all clones, so that a workload's many connections ask once.
    typed: Arc<Mutex<Option<String>>>,
}

impl Passwords {
    pub(super) fn take(parameters: &mut Parameters, home: Option<&Path>) -> Passwords {
        let file = parameters.take("passfile").map(PathBuf::from).or_else(|| Some(home?.join(".pgpass")));
        Passwords { given: parameters.take("password"), file, typed: Arc::default() }
    }

    pub(super) fn for_another_user(&self) -> Passwords {
        Passwords { given: None, file: self.file.clone(), typed: Arc::default() }
    }

    /// `sql` has the port and the database. Without it, as for HTTP, any entry for the host and the user matches.
    pub fn known(&self, host: &str, sql: Option<(u16, &str)>, user: &str) -> Option<String> {
        let typed = || self.typed.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.given.clone().or_else(|| look_up(&read_private(self.file.as_ref()?)?, host, sql, user)).or_else(typed)
    }

    pub fn prompt(&self, user: &str) -> Result<String, Failure> {
        let mut typed = self.typed.lock().unwrap_or_else(PoisonError::into_inner);
        if typed.is_none() && (std::io::stdin().is_terminal() || std::io::stderr().is_terminal()) {
            *typed = rpassword::prompt_password(format!("Password for user {user}: ")).ok();
        }
        typed.clone().ok_or_else(|| {
            Failure::new(format!(
                "the server asks for the password of \"{user}\": set PGPASSWORD, add it to ~/.pgpass, or pass --certs-dir"
            ))
        })
    }
}

/// As in libpq, a file that others can read is skipped with a warning.
fn read_private(path: &Path) -> Option<String> {
    static WARNING: Once = Once::new();
    if std::fs::metadata(path).ok()?.permissions().mode() & 0o077 != 0 {
        WARNING.call_once(|| eprintln!("cairn: {} is ignored, because others can access it", path.display()));
        return None;
    }
    std::fs::read_to_string(path).ok()
}

/// Finds the first line `host:port:database:user:password` that matches. `*` matches everything.
fn look_up(text: &str, host: &str, sql: Option<(u16, &str)>, user: &str) -> Option<String> {
    let (port, database) = sql.map(|(port, database)| (port.to_string(), database)).unzip();
    // The default host is an address, which the file would call localhost.
    let is_local = host == "127.0.0.1" || host.starts_with('/');
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let fields = split_fields(line);
        let matches =
            |index: usize, wanted: Option<&str>| fields[index] == "*" || wanted.is_none_or(|it| it == fields[index]);
        let is_match = fields.len() >= 5
            && (matches(0, Some(host)) || is_local && matches(0, Some("localhost")))
            && matches(1, port.as_deref())
            && matches(2, database)
            && matches(3, Some(user));
        is_match.then(|| fields[4].clone())
    })
}

/// A backslash escapes the next character.
fn split_fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut characters) = (Vec::new(), String::new(), line.chars());
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(characters.next().unwrap_or('\\')),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_has_the_password() {
        let file = "# db:*:*:*:no\r\nshort:line\r\ndb:1:shop:ann:a\\:b\\\\\r\nlocalhost:*:*:ann:local\n*:*:*:ann:any\n";
        let password = |host, sql, user| look_up(file, host, sql, user);
        assert_eq!(password("db", Some((1, "shop")), "ann").as_deref(), Some("a:b\\"));
        assert_eq!(password("db", None, "ann").as_deref(), Some("a:b\\"));
        assert_eq!(password("db", Some((2, "shop")), "ann").as_deref(), Some("any"));
        assert_eq!(password("127.0.0.1", Some((2, "shop")), "ann").as_deref(), Some("local"));
        assert_eq!(password("db", Some((1, "shop")), "bob"), None);
    }
}
