//! The lines of a file: decompressed, decoded, and split at any kind of line break.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use tempfile::TempDir;

use crate::{Dialect, Error, folder};

/// Bounds the memory that a file without line breaks, or with an unclosed quote, can take.
pub(crate) const RECORD_BYTES_MAX: usize = 64 << 20;

const CHUNK_BYTES: usize = 64 << 10;

const PARQUET_MAGIC: &[u8] = b"PAR1";
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";

/// The first bytes of other formats, and what to do with them.
const OTHER_FORMATS: [(&[u8], &str); 5] = [
    (b"PGDMP", "an archive of pg_dump; load it with pg_restore"),
    (b"\xd0\xcf\x11\xe0", "an old or encrypted workbook; save it as .xlsx without a password, or as CSV"),
    (b"SQLite format 3\0", "a SQLite database; dump it with `sqlite3 FILE .dump`"),
    (b"\xfd7zXZ", "compressed with xz; decompress it"),
    (b"BZh91AY", "compressed with bzip2; decompress it"),
];

/// What a file holds, by its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// CSV, TSV or JSON.
    Text,
    /// One file, or a folder of them.
    Parquet,
    /// A ZIP archive. After [`unpack`](crate::unpack), it is a workbook.
    Zip,
    Dump(Dialect),
}

/// A file or folder that can be read repeatedly.
#[derive(Clone, Debug)]
pub struct Source {
    path: PathBuf,
    /// How far the latest pass has read.
    position: Arc<AtomicU64>,
    length: OnceLock<u64>,
    /// The folder of a temporary copy, which is removed with the last clone.
    _temporary: Option<Arc<TempDir>>,
}

impl Source {
    pub fn new(path: PathBuf) -> Source {
        Source { path, position: Arc::default(), length: OnceLock::new(), _temporary: None }
    }

    /// A source in a temporary folder. `fill` writes into that folder, and returns the path to read.
    pub(crate) fn temporary(fill: impl FnOnce(&Path) -> Result<PathBuf, Error>) -> Result<Source, Error> {
        let folder = TempDir::new()?;
        let source = Source::new(fill(folder.path())?);
        Ok(Source { _temporary: Some(Arc::new(folder)), ..source })
    }

    /// A temporary copy of input that cannot be read twice.
    pub fn copy_of(mut input: impl Read) -> Result<Source, Error> {
        Source::temporary(|folder| {
            let path = folder.join("copy");
            std::io::copy(&mut input, &mut File::create(&path)?)?;
            Ok(path)
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// In bytes of the stored file, for a progress bar.
    pub fn position(&self) -> u64 {
        self.position.load(Ordering::Relaxed)
    }

    pub fn length(&self) -> u64 {
        let length = |file: &PathBuf| file.metadata().map_or(0, |metadata| metadata.len());
        *self.length.get_or_init(|| folder::files(&self.path).unwrap_or_default().iter().map(length).sum())
    }

    /// For a file that is not read in order.
    pub(crate) fn set_progress(&self, done: u64, total: u64) {
        self.position.store((self.length() as f64 * done as f64 / total.max(1) as f64) as u64, Ordering::Relaxed);
    }

    pub fn contents(&self) -> Result<Contents, Error> {
        if self.path.is_dir() {
            return Ok(Contents::Parquet);
        }
        let start = self.start(4096)?;
        if start.starts_with(ZIP_MAGIC) {
            return Ok(Contents::Zip);
        }
        if start.starts_with(PARQUET_MAGIC) && start.iter().any(|byte| *byte == 0 || *byte == 0x15) {
            return Ok(Contents::Parquet);
        }
        let dialect = Dialect::of(&self.apparent_encoding()?.decode(&start).0)?;
        Ok(dialect.map_or(Contents::Text, Contents::Dump))
    }

    /// Decompresses a Parquet file or a ZIP archive that is within gzip or zstd, because those are read from their end.
    pub fn seekable(self) -> Result<Source, Error> {
        if self.path.is_dir() {
            return Ok(self);
        }
        let (mut stored, start) = (Vec::new(), self.start(4)?);
        self.open()?.take(4).read_to_end(&mut stored)?;
        let is_wrapped = stored != start && (start == PARQUET_MAGIC || start == ZIP_MAGIC);
        if is_wrapped { Source::copy_of(self.bytes()?) } else { Ok(self) }
    }

    pub(crate) fn has_utf8_mark(&self) -> Result<bool, Error> {
        Ok(self.start(3)? == "\u{feff}".as_bytes())
    }

    /// True for the export of an empty table as JSON Lines. Other empty files are more likely the result of a failure.
    pub(crate) fn is_empty_json_lines(&self) -> bool {
        self.path.extension().is_some_and(|it| it == "jsonl" || it == "ndjson") && self.length() == 0
    }

    /// True for `.geojson`, `.geojsonl` and the like.
    pub(crate) fn is_named_geojson(&self) -> bool {
        self.path.file_name().is_some_and(|name| name.to_string_lossy().to_ascii_lowercase().contains(".geojson"))
    }

    pub(crate) fn open(&self) -> Result<File, Error> {
        Ok(File::open(&self.path)?)
    }

    fn start(&self, length: u64) -> Result<Vec<u8>, Error> {
        let mut start = Vec::new();
        self.bytes()?.take(length).read_to_end(&mut start)?;
        Ok(start)
    }

    /// The bytes, converted to UTF-8 if they are UTF-16, as PowerShell saves the output of a program.
    pub(crate) fn ascii_compatible(&self) -> Result<Box<dyn BufRead + Send>, Error> {
        Ok(match self.apparent_encoding()? {
            encoding if encoding == UTF_8 => Box::new(self.bytes()?),
            encoding => Box::new(BufReader::new(Decoded { lines: self.lines(encoding)?, line: VecDeque::new() })),
        })
    }

    /// The decompressed content.
    pub(crate) fn bytes(&self) -> Result<BufReader<Box<dyn Read + Send>>, Error> {
        self.position.store(0, Ordering::Relaxed);
        let mut file = BufReader::new(Counted { file: self.open()?, position: self.position.clone() });
        let plain: Box<dyn Read + Send> = match file.fill_buf()? {
            [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(file)?),
            _ => Box::new(file),
        };
        Ok(BufReader::with_capacity(CHUNK_BYTES, plain))
    }

    /// The encoding that the first bytes indicate, by default UTF-8.
    pub(crate) fn apparent_encoding(&self) -> Result<&'static Encoding, Error> {
        let start = if self.path.is_dir() { Vec::new() } else { self.start(16)? };
        if let Some((_, what)) = OTHER_FORMATS.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(Error::Unreadable(format!("it is {what}")));
        }
        Ok(match (Encoding::for_bom(&start), &start[..]) {
            (Some((encoding, _)), _) => encoding,
            (None, [1..=255, 0, _, 0, ..]) => UTF_16LE,
            (None, [0, 1..=255, 0, ..]) => UTF_16BE,
            (None, _) => UTF_8,
        })
    }

    /// True if Windows-1252 gives plausible text: only characters of Western languages, and at most two in a row. Other
    /// alphabets give runs, and UTF-8 gives pairs that begin with Ã or Â.
    pub(crate) fn looks_western(&self) -> Result<bool, Error> {
        const SYMBOLS: &str = "€£°§«»‘’‚“”„–—…©®™µºª²´·\u{a0}";
        let mut lines = self.lines(WINDOWS_1252)?;
        while let Some(line) = lines.next()? {
            for run in line.split(|letter: char| letter.is_ascii()).filter(|run| !run.is_empty()) {
                let is_western = |letter: char| matches!(letter, 'À'..='ÿ' | 'œ' | 'Œ') || SYMBOLS.contains(letter);
                let is_utf8 = std::str::from_utf8(&WINDOWS_1252.encode(run).0).is_ok();
                if run.chars().count() > 2 || !run.chars().all(is_western) || is_utf8 {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    pub(crate) fn lines(&self, encoding: &'static Encoding) -> Result<Lines, Error> {
        let (input, decoder) = (self.bytes()?, encoding.new_decoder());
        Ok(Lines {
            input,
            decoder,
            text: String::new(),
            start: 0,
            searched: 0,
            number: 0,
            state: DecoderState::Reading,
        })
    }
}

struct Counted {
    file: File,
    position: Arc<AtomicU64>,
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.position.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

struct Decoded {
    lines: Lines,
    line: VecDeque<u8>,
}

impl Read for Decoded {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if self.line.is_empty() {
            self.line.extend(self.lines.next().map_err(std::io::Error::other)?.unwrap_or_default().as_bytes());
        }
        self.line.read(buffer)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DecoderState {
    Reading,
    Ended,
    /// The bytes that follow the decoded text are invalid.
    Malformed,
}

pub(crate) struct Lines {
    input: BufReader<Box<dyn Read + Send>>,
    decoder: Decoder,
    /// Decoded text. The next line begins at `start`, and has no line break before `searched`.
    text: String,
    start: usize,
    searched: usize,
    /// The number of the line that was returned last.
    pub number: u64,
    state: DecoderState,
}

impl Lines {
    /// The next line with its line break.
    pub fn next(&mut self) -> Result<Option<&str>, Error> {
        let end = loop {
            let found = self.text[self.searched..].find(['\n', '\r']).map(|offset| self.searched + offset);
            self.searched = found.unwrap_or(self.text.len());
            match (&self.text.as_bytes()[self.searched..], self.state) {
                ([b'\r', b'\n', ..], _) => break self.searched + 2,
                // A line feed may follow in the next chunk.
                ([] | [b'\r'], DecoderState::Reading) => self.fill()?,
                ([_, ..], _) => break self.searched + 1,
                ([], DecoderState::Ended) if self.start == self.text.len() => return Ok(None),
                ([], DecoderState::Ended) => break self.searched,
                ([], DecoderState::Malformed) => return Err(self.malformed()),
            }
        };
        let line = self.start..end;
        (self.start, self.searched, self.number) = (end, end, self.number + 1);
        Ok(Some(&self.text[line]))
    }

    /// The next character, for a format whose lines may have any length.
    pub fn next_char(&mut self) -> Result<Option<char>, Error> {
        loop {
            match (self.text[self.start..].chars().next(), self.state) {
                (Some(letter), _) => {
                    self.start += letter.len_utf8();
                    (self.searched, self.number) = (self.start, self.number + u64::from(letter == '\n'));
                    return Ok(Some(letter));
                }
                (None, DecoderState::Reading) => self.fill()?,
                (None, DecoderState::Ended) => return Ok(None),
                (None, DecoderState::Malformed) => return Err(self.malformed()),
            }
        }
    }

    fn malformed(&self) -> Error {
        Error::Encoding { line: self.number + 1, encoding: self.decoder.encoding().name() }
    }

    fn fill(&mut self) -> Result<(), Error> {
        self.text.drain(..self.start);
        (self.searched, self.start) = (self.searched - self.start, 0);
        if self.text.len() > RECORD_BYTES_MAX {
            return Err(Error::Unreadable(format!("line {} is longer than 64 MiB", self.number + 1)));
        }
        let bytes = self.input.fill_buf()?;
        let is_last = bytes.is_empty();
        self.text.reserve(self.decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(CHUNK_BYTES));
        let (result, consumed) = self.decoder.decode_to_string_without_replacement(bytes, &mut self.text, is_last);
        self.input.consume(consumed);
        self.state = match result {
            DecoderResult::Malformed(..) => DecoderState::Malformed,
            DecoderResult::InputEmpty if is_last => DecoderState::Ended,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => DecoderState::Reading,
        };
        Ok(())
    }
}
