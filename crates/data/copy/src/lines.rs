//! Divides the client's data into lines of UTF-8, wherever its messages happen to end.

use sqlstate::{SqlError, SqlResult};
use types::encoding::Converter;

use crate::fields::bad_format;
use crate::search::ordinary_prefix;

const LINE_BYTES_MAX: usize = 1 << 30;

/// The first line's ending decides which one all lines must have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Lf,
    Cr,
    CrLf,
}

pub(crate) struct Lines {
    converter: Converter,
    /// The bytes of an incomplete character at the end of the last message.
    undecoded: Vec<u8>,
    /// Why the data after `buffer` could not be converted. It is reported when the line that has it is reached.
    conversion_error: Option<SqlError>,
    /// No more data will be fed.
    is_complete: bool,
    /// The end-of-copy marker or the end of the data was reached.
    is_over: bool,
    buffer: Vec<u8>,
    /// Where the next line begins, and how far it has been scanned.
    start: usize,
    seen: usize,
    ending: Option<Ending>,
    /// The number of the current line, counting line breaks inside quotes.
    number: u64,
    /// Quote and escape: line breaks between quotes are data.
    csv: Option<(u8, u8)>,
    in_quotes: bool,
    /// The last byte scanned was an escape that is not a quote.
    escaped: bool,
    /// Whether the end-of-copy marker must be alone on its line, and in CSV on the last one, as at version 18.
    pub is_marker_strict: bool,
}

/// What a byte means for the current line.
enum Step {
    /// This many bytes are data.
    Data(usize),
    /// The line ends here, with a terminator of this many bytes.
    LineEnd(usize),
    EndOfCopy,
    /// It depends on bytes that have not arrived.
    Undecided,
}

impl Lines {
    pub fn new(csv: Option<(u8, u8)>, converter: Converter) -> Lines {
        Lines {
            converter,
            undecoded: Vec::new(),
            conversion_error: None,
            is_complete: false,
            is_over: false,
            buffer: Vec::new(),
            start: 0,
            seen: 0,
            ending: None,
            number: 0,
            csv,
            in_quotes: false,
            escaped: false,
            is_marker_strict: false,
        }
    }

    pub fn feed(&mut self, data: &[u8]) -> SqlResult<()> {
        if self.is_over || self.conversion_error.is_some() {
            return Ok(());
        }
        self.buffer.drain(..self.start);
        self.seen -= std::mem::take(&mut self.start);
        if self.buffer.len() + data.len() > LINE_BYTES_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "a line of COPY data is too long"));
        }
        interrupt::reserve_encoded(self.buffer.len() + data.len())?;
        let joined = (!self.undecoded.is_empty()).then(|| [&self.undecoded[..], data].concat());
        let data = joined.as_deref().unwrap_or(data);
        match self.converter.decode(data, self.is_complete, &mut self.buffer) {
            Ok(consumed) => data[consumed..].clone_into(&mut self.undecoded),
            Err(error) => self.conversion_error = Some(error),
        }
        Ok(())
    }

    /// Notes that no more data will be fed.
    pub fn finish(&mut self) -> SqlResult<()> {
        self.is_complete = true;
        self.feed(&[])
    }

    /// The number of the line that is being read.
    pub fn number(&self) -> u64 {
        self.number + 1
    }

    /// The next line without its ending, with its line number. `None` until more data is fed, and after the last line.
    pub fn next(&mut self) -> SqlResult<Option<(&[u8], u64)>> {
        while !self.is_over {
            self.skip_ordinary_bytes();
            let (start, end) = (self.start, self.seen);
            match self.step()? {
                Step::Data(length) => {
                    self.seen += length;
                    continue;
                }
                Step::Undecided => return self.conversion_error.take().map_or(Ok(None), Err),
                Step::LineEnd(length) => (self.start, self.seen) = (end + length, end + length),
                Step::EndOfCopy => self.is_over = true,
            }
            if end > start || !self.is_over {
                self.number += 1;
                return Ok(Some((&self.buffer[start..end], self.number)));
            }
        }
        Ok(None)
    }

    /// Passes over the bytes that are data wherever they are.
    fn skip_ordinary_bytes(&mut self) {
        let (quote, escape) = self.csv.unwrap_or_default();
        let is_special =
            |byte: u8| (byte <= b'\r') & (byte != b'\t') | (byte == b'\\') | (byte == quote) | (byte == escape);
        let length = ordinary_prefix(&self.buffer[self.seen..], is_special);
        self.escaped &= length == 0;
        self.seen += length;
    }

    /// The byte at offset `ahead` from the one being scanned: 0 beyond the end of the data, `None` if it has not
    /// arrived.
    fn peek(&self, ahead: usize) -> Option<u8> {
        let is_final = self.is_complete && self.conversion_error.is_none();
        self.buffer.get(self.seen + ahead).copied().or(is_final.then_some(0))
    }

    fn step(&mut self) -> SqlResult<Step> {
        match self.peek(0) {
            None => Ok(Step::Undecided),
            Some(0) => Ok(Step::EndOfCopy),
            Some(b'\n') if !self.in_quotes => self.line_end(Ending::Lf),
            Some(b'\r') if !self.in_quotes => match (self.ending, self.peek(1)) {
                (None | Some(Ending::CrLf), None) => Ok(Step::Undecided),
                (None | Some(Ending::CrLf), Some(b'\n')) => self.line_end(Ending::CrLf),
                _ => self.line_end(Ending::Cr),
            },
            Some(b'\\') if self.csv.is_none() || self.seen == self.start => self.backslash(),
            Some(byte) => Ok(self.data(byte)),
        }
    }

    fn data(&mut self, byte: u8) -> Step {
        if let Some((quote, escape)) = self.csv {
            // A doubled quote leaves the quotes and enters them again.
            self.in_quotes ^= byte == quote && !self.escaped;
            self.escaped = self.in_quotes && byte == escape && escape != quote && !self.escaped;
            let line_break = if self.ending == Some(Ending::Lf) { b'\n' } else { b'\r' };
            self.number += u64::from(byte == line_break);
        }
        Step::Data(1)
    }

    fn line_end(&mut self, found: Ending) -> SqlResult<Step> {
        if *self.ending.get_or_insert(found) == found {
            return Ok(Step::LineEnd(if found == Ending::CrLf { 2 } else { 1 }));
        }
        let (name, escape) = if found == Ending::Lf { ("newline", "\\n") } else { ("carriage return", "\\r") };
        let (kind, remedy) = match self.csv {
            Some(_) => ("unquoted", "quoted CSV field".to_owned()),
            None => ("literal", format!("\"{escape}\"")),
        };
        Err(bad_format(format!("{kind} {name} found in data")).with_hint(format!("Use {remedy} to represent {name}.")))
    }

    /// `\.` before a line ending is the end-of-copy marker. In the text format a backslash also escapes any other byte.
    fn backslash(&mut self) -> SqlResult<Step> {
        const CORRUPT: &str = "end-of-copy marker corrupt";
        const NOT_ALONE: &str = "end-of-copy marker is not alone on its line";
        const MISMATCH: &str = "end-of-copy marker does not match previous newline style";
        let is_csv = self.csv.is_some();
        match self.peek(1) {
            None => return Ok(Step::Undecided),
            Some(b'.') => {}
            Some(next) => return Ok(if is_csv || next == 0 { self.data(b'\\') } else { Step::Data(2) }),
        }
        let is_crlf = self.ending == Some(Ending::CrLf);
        let last = if is_crlf && self.peek(2) == Some(b'\r') { 3 } else { 2 };
        let (fault, is_data_in_csv) = match (self.peek(last), self.ending) {
            (None, _) => return Ok(Step::Undecided),
            (Some(b'\n'), _) if is_crlf && last == 2 => (MISMATCH, true),
            (Some(b'\n'), Some(Ending::Cr)) | (Some(b'\r'), Some(Ending::Lf | Ending::CrLf)) => (MISMATCH, false),
            (Some(b'\n' | b'\r'), _) if self.is_marker_strict && self.seen > self.start => (NOT_ALONE, true),
            // A psql before version 18 sends the marker after the last line of CSV too.
            (Some(b'\n' | b'\r'), _) if self.is_marker_strict && is_csv => {
                return Ok(match self.peek(last + 1) {
                    None => Step::Undecided,
                    Some(0) => Step::EndOfCopy,
                    Some(_) => self.data(b'\\'),
                });
            }
            (Some(b'\n' | b'\r'), _) => return Ok(Step::EndOfCopy),
            _ => (CORRUPT, true),
        };
        if is_csv && is_data_in_csv { Ok(self.data(b'\\')) } else { Err(bad_format(fault)) }
    }
}

#[cfg(test)]
mod tests {
    use types::encoding::Encoding;

    use super::*;

    const CSV: Option<(u8, u8)> = Some((b'"', b'"'));

    /// The lines and then the error's message, if any. They must not depend on the size of the messages.
    fn read(csv: Option<(u8, u8)>, encoding: &str, data: &[u8]) -> Vec<String> {
        let converter = Encoding::named(encoding).unwrap().converter().unwrap();
        let in_pieces = |size: usize| {
            let (mut lines, mut out) = (Lines::new(csv, converter), Vec::new());
            for piece in data.chunks(size).map(Some).chain([None]) {
                match piece {
                    Some(piece) => lines.feed(piece).unwrap(),
                    None => lines.finish().unwrap(),
                }
                while let Some(line) = lines.next().transpose() {
                    match line {
                        Ok((line, _)) => out.push(String::from_utf8(line.to_vec()).unwrap()),
                        Err(error) => return [out, vec![error.0.message.clone()]].concat(),
                    }
                }
            }
            out
        };
        let whole = in_pieces(data.len());
        (1..data.len()).for_each(|size| assert_eq!(in_pieces(size), whole, "messages of {size} bytes"));
        whole
    }

    #[test]
    fn each_line_ending_is_read() {
        for data in ["one\nzwölf\n\nend\n", "one\r\nzwölf\r\n\r\nend", "one\rzwölf\r\rend\r\\.\rignored"] {
            assert_eq!(read(None, "utf8", data.as_bytes()), ["one", "zwölf", "", "end"]);
            assert_eq!(read(CSV, "utf8", data.as_bytes()), ["one", "zwölf", "", "end"]);
        }
    }

    #[test]
    fn mixed_line_endings_are_refused() {
        assert_eq!(read(None, "utf8", b"a\nb\r\n"), ["a", "literal carriage return found in data"]);
        assert_eq!(read(CSV, "utf8", b"a\r\nb\n"), ["a", "unquoted newline found in data"]);
    }

    #[test]
    fn quoted_and_escaped_line_breaks_are_data() {
        assert_eq!(read(CSV, "utf8", b"a,\"b\nc\"\"\r\"\nd"), ["a,\"b\nc\"\"\r\"", "d"]);
        assert_eq!(read(Some((b'"', b'\\')), "utf8", b"\"a\\\"\n\"\nb"), ["\"a\\\"\n\"", "b"]);
        assert_eq!(read(None, "utf8", b"a\\\nb\nc\\\\\n"), ["a\\\nb", "c\\\\"]);
    }

    #[test]
    fn the_end_marker_needs_a_line_ending() {
        assert_eq!(read(None, "utf8", b"a\nb\\.\n\xff"), ["a", "b"]);
        assert_eq!(read(None, "utf8", b"a\n\\.b\n"), ["a", "end-of-copy marker corrupt"]);
        assert_eq!(read(CSV, "utf8", b"a\\.\n\\.b\n\\.\nc\n"), ["a\\.", "\\.b"]);
    }

    #[test]
    fn encodings_are_converted_and_checked() {
        assert_eq!(read(CSV, "win1252", b"\x80 5\ncaf\xe9\n"), ["€ 5", "café"]);
        assert_eq!(read(CSV, "latin1", b"\x80\n"), ["\u{80}"]);
        let invalid = "invalid byte sequence for encoding \"UTF8\": 0xe9 0x0a 0x62";
        assert_eq!(read(CSV, "utf8", b"a\ncaf\xe9\nb\n"), ["a", invalid]);
        assert_eq!(read(CSV, "utf8", b"a\0\n"), ["invalid byte sequence for encoding \"UTF8\": 0x00"]);
    }

    #[test]
    fn a_strict_marker_hides_no_data() {
        let count = |csv, data: &[u8]| {
            let (mut lines, mut count) = (Lines::new(csv, Converter::default()), 0);
            lines.is_marker_strict = true;
            lines.feed(data)?;
            lines.finish()?;
            while lines.next()?.is_some() {
                count += 1;
            }
            SqlResult::Ok(count)
        };
        assert_eq!(count(CSV, b"a\n\\.\nb\n\\.\n").unwrap(), 3);
        assert_eq!(count(None, b"a\n\\.\nb\n").unwrap(), 1);
        assert!(count(None, b"a\\.\nb\n").is_err());
    }
}
