//! Shows output that does not fit the terminal in the program that `PAGER` names.

use std::io::Write;
use std::process::{Command, Stdio};

use unicode_width::UnicodeWidthStr;

/// Long lines scroll sideways, and the text stays on the screen afterwards.
const DEFAULT_PAGER: &str = "less -SX";

/// The exit code of `sh` for a program that is not installed.
const NOT_FOUND: i32 = 127;

/// Returns false if the text is still to be printed.
pub fn show_if_large(text: &str) -> bool {
    let Some((rows, columns)) = terminal_size() else { return false };
    let pager = std::env::var("PAGER").unwrap_or_else(|_| DEFAULT_PAGER.to_owned());
    if pager.trim().is_empty() || text.lines().enumerate().all(|(row, line)| row + 1 < rows && line.width() <= columns)
    {
        return false;
    }
    let Ok(mut child) = Command::new("sh").args(["-c", &pager]).stdin(Stdio::piped()).spawn() else { return false };
    // The user may quit the pager before it has read everything.
    let _may_be_closed = child.stdin.take().map(|mut pipe| pipe.write_all(text.as_bytes()));
    child.wait().is_ok_and(|status| status.code() != Some(NOT_FOUND))
}

/// Rows and columns, if standard output is a terminal that knows them.
fn terminal_size() -> Option<(usize, usize)> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    (size.ws_row > 0).then_some((size.ws_row.into(), size.ws_col.into()))
}
