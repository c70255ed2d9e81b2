//! A reader of RocksDB's write-ahead log that stops at the first damaged record.
//!
//! RocksDB's own reader mishandles damage. It takes zeros for block padding and continues behind them. And one flipped
//! bit in a record's type makes it loop endlessly, because `ReadPhysicalRecord` returns without advancing
//! (`db/log_reader.cc`, as of 11.8).
//!
//! ```text
//!   file       blocks of 32 KiB, padded with zeros where no header fits
//!   fragment   masked CRC-32C of all that follows the length (4), length of the data (2), kind (1), data
//!   record     a write batch: one full fragment, or a first, any middle and a last one
//! ```

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const BLOCK: u64 = 32 << 10;
const HEAD: usize = 7;

const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// A record header with a length above the block size, at which RocksDB stops too.
const NO_RECORD: [u8; HEAD] = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, WHOLE];

/// The position of the first damaged record.
pub struct Damage {
    file: PathBuf,
    at: u64,
    /// There is no later file.
    is_newest: bool,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged at byte {}", self.file.display(), self.at)
    }
}

impl Damage {
    /// Removes the torn record and everything behind it. If a later file exists, RocksDB must still see that this one
    /// is torn, so that it stops here. It also requires older files to keep their recorded length.
    pub fn cut_off(&self) -> io::Result<()> {
        tracing::info!(at = self.at, "the end of {} is torn, and is cut off", self.file.display());
        let file = File::options().write(true).open(&self.file)?;
        match self.is_newest {
            true => file.set_len(self.at)?,
            false => file.write_all_at(&NO_RECORD, self.at)?,
        }
        file.sync_all()
    }
}

/// Visits the records up to the first damaged one, and returns its position.
pub fn read(folder: &Path, see: &mut dyn FnMut(&[u8])) -> io::Result<Option<Damage>> {
    let files = files(folder)?;
    for (place, file) in files.iter().enumerate() {
        if let Some(at) = read_file(file, see)? {
            return Ok(Some(Damage { file: file.clone(), at, is_newest: place + 1 == files.len() }));
        }
    }
    Ok(None)
}

/// Oldest first.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let number = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".log")?.parse::<u64>().ok());
        files.extend(number.map(|number| (number, path)));
    }
    files.sort_unstable();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

fn read_file(path: &Path, see: &mut dyn FnMut(&[u8])) -> io::Result<Option<u64>> {
    let file = File::open(path)?;
    let (mut block, mut record) = (Vec::new(), Vec::new());
    // The start of the record whose last fragment has not been read yet.
    let mut open_since = None;
    let mut block_at = 0;
    loop {
        block.clear();
        (&file).take(BLOCK).read_to_end(&mut block)?;
        let mut at = 0;
        while block.len() - at >= HEAD {
            let here = block_at + at as u64;
            let Some((kind, data)) = fragment(&block[at..]) else { return Ok(Some(open_since.unwrap_or(here))) };
            at += HEAD + data.len();
            match (kind, open_since) {
                (WHOLE, None) => see(data),
                (FIRST, None) => {
                    record.clear();
                    record.extend_from_slice(data);
                    open_since = Some(here);
                }
                (MIDDLE, Some(_)) => record.extend_from_slice(data),
                (LAST, Some(_)) => {
                    record.extend_from_slice(data);
                    see(&record);
                    open_since = None;
                }
                _ => return Ok(Some(open_since.unwrap_or(here))),
            }
        }
        if (block.len() as u64) < BLOCK {
            let is_torn = at < block.len();
            return Ok(open_since.or_else(|| is_torn.then_some(block_at + at as u64)));
        }
        block_at += BLOCK;
    }
}

/// The kind and the data of the fragment at the start of `bytes`, if it is intact.
fn fragment(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let &[a, b, c, d, low, high, kind] = bytes.first_chunk::<HEAD>()?;
    let end = HEAD + usize::from(u16::from_le_bytes([low, high]));
    let sum = crc32c(bytes.get(HEAD - 1..end)?).rotate_right(15).wrapping_add(0xa282_ead8);
    (sum == u32::from_le_bytes([a, b, c, d])).then_some((kind, &bytes[HEAD..end]))
}

/// CRC-32C, eight bytes at a time, because a log may have hundreds of megabytes.
fn crc32c(bytes: &[u8]) -> u32 {
    let mut sum = u32::MAX;
    let mut eights = bytes.chunks_exact(8);
    for eight in &mut eights {
        let mixed = u64::from_le_bytes(eight.try_into().expect("there are eight")) ^ u64::from(sum);
        let folded = mixed.to_le_bytes().into_iter().zip(TABLES.iter().rev());
        sum = folded.fold(0, |sum, (byte, table)| sum ^ table[usize::from(byte)]);
    }
    for byte in eights.remainder() {
        sum = (sum >> 8) ^ TABLES[0][usize::from(sum.to_le_bytes()[0] ^ byte)];
    }
    !sum
}

/// Table `n` has the contribution of a byte that `n` more bytes follow.
static TABLES: [[u32; 256]; 8] = tables();

const fn tables() -> [[u32; 256]; 8] {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let (mut sum, mut bit) = (byte as u32, 0);
        while bit < 8 {
            sum = if sum & 1 == 1 { (sum >> 1) ^ POLYNOMIAL } else { sum >> 1 };
            bit += 1;
        }
        tables[0][byte] = sum;
        byte += 1;
    }
    let mut table = 1;
    while table < 8 {
        let mut byte = 0;
        while byte < 256 {
            let before = tables[table - 1][byte];
            tables[table][byte] = (before >> 8) ^ tables[0][(before & 0xff) as usize];
            byte += 1;
        }
        table += 1;
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_that_of_castagnoli() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(crc32c(&[0; 32]), 0x8a91_36aa);
        assert_eq!(crc32c(&[0xff; 32]), 0x62a8_ab43);
    }
}
