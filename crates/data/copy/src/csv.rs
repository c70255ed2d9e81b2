//! COPY's CSV format.

use sqlstate::SqlResult;

use crate::fields::{Fields, bad_format};
use crate::options::Options;
use crate::search::ordinary_prefix;

/// Flags for each column that is copied.
pub(crate) struct Forced {
    pub not_null: Vec<bool>,
    pub null: Vec<bool>,
}

/// Splits a line into fields. Quoted fields may contain line breaks.
pub(crate) fn split(line: &[u8], options: &Options, forced: &Forced, out: &mut Fields) -> SqlResult<()> {
    out.clear();
    let mut at = 0;
    loop {
        let start = at;
        let mut was_quoted = false;
        let mut in_quotes = false;
        loop {
            let is_special = |byte| (byte == options.delimiter) | (byte == options.quote) | (byte == options.escape);
            let ordinary = ordinary_prefix(&line[at..], is_special);
            out.extend(&line[at..at + ordinary]);
            at += ordinary;
            let Some(&byte) = line.get(at) else { break };
            if in_quotes {
                let next = line.get(at + 1).copied();
                if byte == options.escape && next.is_some_and(|next| next == options.escape || next == options.quote) {
                    out.push(next.unwrap_or(byte));
                    at += 2;
                    continue;
                }
                if byte == options.quote {
                    in_quotes = false;
                    at += 1;
                    continue;
                }
            } else if byte == options.delimiter {
                break;
            } else if byte == options.quote {
                in_quotes = true;
                was_quoted = true;
                at += 1;
                continue;
            }
            out.push(byte);
            at += 1;
        }
        if in_quotes {
            return Err(bad_format("unterminated CSV quoted field"));
        }
        let column = out.len();
        let flag = |flags: &[bool]| flags.get(column).copied().unwrap_or(false);
        let looks_null = out.current() == options.null;
        let is_null = looks_null && if was_quoted { flag(&forced.null) } else { !flag(&forced.not_null) };
        let is_default = out.note_default(&line[start..at]);
        out.end(is_null || is_default);
        if at >= line.len() {
            return Ok(());
        }
        at += 1;
    }
}

/// Appends a value, and quotes it if necessary.
pub(crate) fn put(out: &mut Vec<u8>, value: &[u8], options: &Options, force: bool, is_only_column: bool) {
    let is_special = |byte| (byte == options.delimiter) | (byte == options.quote) | (byte == b'\n') | (byte == b'\r');
    let needs_quotes = force
        || value == options.null
        || (is_only_column && value == b"\\.")
        || ordinary_prefix(value, is_special) < value.len();
    if !needs_quotes {
        out.extend_from_slice(value);
        return;
    }
    out.push(options.quote);
    for byte in value {
        if *byte == options.quote || *byte == options.escape {
            out.push(options.escape);
        }
        out.push(*byte);
    }
    out.push(options.quote);
}
