//! A file that is read in several passes: its compression, its format and its encoding.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use encoding_rs::{Encoding, UTF_8};
use tempfile::TempDir;

use crate::text::{self, Bytes, CHUNK_BYTES, Lines};
use crate::{Dialect, Error, code_page, folder};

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
        let start = self.start(CHUNK_BYTES as u64)?;
        if start.starts_with(ZIP_MAGIC) {
            return Ok(Contents::Zip);
        }
        if start.starts_with(PARQUET_MAGIC) && start.iter().take(4096).any(|byte| *byte == 0 || *byte == 0x15) {
            return Ok(Contents::Parquet);
        }
        let dialect = Dialect::of(&self.apparent_encoding()?.decode(&start).0, self.has_extension(&["sql"]))?;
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
        self.is_named_json_lines() && self.length() == 0
    }

    pub(crate) fn is_named_json_lines(&self) -> bool {
        self.has_extension(&["jsonl", "ndjson"])
    }

    /// The extension of a compression does not count.
    fn has_extension(&self, extensions: &[&str]) -> bool {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        let name = name.trim_end_matches(".gz").trim_end_matches(".zst");
        name.rsplit_once('.').is_some_and(|(_, extension)| extensions.contains(&extension))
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
    pub(crate) fn ascii_compatible(&self) -> Result<Bytes, Error> {
        match self.apparent_encoding()? {
            encoding if encoding == UTF_8 => self.bytes(),
            encoding => Ok(text::decoded(self.bytes()?, encoding)),
        }
    }

    /// The decompressed content.
    pub(crate) fn bytes(&self) -> Result<Bytes, Error> {
        self.position.store(0, Ordering::Relaxed);
        let mut file = BufReader::new(Counted { file: self.open()?, position: self.position.clone() });
        let plain: Box<dyn Read + Send> = match file.fill_buf()? {
            [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(zstd::Decoder::with_buffer(file)?),
            _ => Box::new(file),
        };
        Ok(BufReader::with_capacity(CHUNK_BYTES, plain))
    }

    /// The encoding that a byte order mark indicates, by default UTF-8.
    pub(crate) fn apparent_encoding(&self) -> Result<&'static Encoding, Error> {
        let start = if self.path.is_dir() { Vec::new() } else { self.start(16)? };
        if let Some((_, what)) = OTHER_FORMATS.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(Error::Unreadable(format!("it is {what}")));
        }
        Ok(Encoding::for_bom(&start).map_or(UTF_8, |(encoding, _)| encoding))
    }

    /// The encoding of a text file.
    pub(crate) fn encoding(&self) -> Result<&'static Encoding, Error> {
        let start = self.start(3)?;
        match Encoding::for_bom(&start) {
            Some((encoding, _)) => Ok(encoding),
            None if start.contains(&0) => {
                Err(Error::Unreadable("it has NUL bytes; name its encoding, as in --encoding utf-16le".to_owned()))
            }
            None => code_page::encoding_of(self.bytes()?),
        }
    }

    pub(crate) fn lines(&self, encoding: &'static Encoding) -> Result<Lines, Error> {
        Ok(Lines::new(self.bytes()?, encoding))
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
