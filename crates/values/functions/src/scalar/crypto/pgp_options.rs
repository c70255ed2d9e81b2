//! The options of `pgp_sym_encrypt` and `pgp_sym_decrypt`, such as `compress-algo=1, cipher-algo=aes256`.

use sqlstate::SqlResult;

use super::{invalid, unsupported};

/// The name and the id of each cipher, and the length of its key.
pub(super) const CIPHERS: [(&str, u8, usize); 4] =
    [("aes", 7, 16), ("aes128", 7, 16), ("aes192", 8, 24), ("aes256", 9, 32)];

pub(super) struct Options {
    pub cipher: u8,
    /// 0 for none, 1 for ZIP, 2 for ZLIB.
    pub compression: u8,
    /// Lines end in CRLF within the message, and in LF outside it.
    pub converts_line_ends: bool,
    /// Text is marked as UTF-8.
    pub is_unicode: bool,
    /// The encoded count of bytes that the key derivation hashes.
    pub iterations: u8,
}

/// The count of bytes that [`Options::iterations`] stands for.
pub(super) fn hashed_bytes(iterations: u8) -> usize {
    (16 + usize::from(iterations & 15)) << ((iterations >> 4) + 6)
}

impl Options {
    pub fn parse(text: &str) -> SqlResult<Options> {
        // The count is 253,952, the most that pgcrypto chooses by default.
        let mut options = Options {
            cipher: CIPHERS[0].1,
            compression: 0,
            converts_line_ends: false,
            is_unicode: false,
            iterations: 0x7f,
        };
        let text = text.to_ascii_lowercase().replace(char::is_whitespace, "");
        text.split(',').filter(|option| !option.is_empty()).try_for_each(|option| options.set(option))?;
        Ok(options)
    }

    fn set(&mut self, option: &str) -> SqlResult<()> {
        let illegal = || invalid("Illegal argument to function");
        let (name, value) = option.split_once('=').ok_or_else(illegal)?;
        match (name, value.parse::<usize>()) {
            ("cipher-algo", _) if let Some((_, id, _)) = CIPHERS.iter().find(|(name, ..)| *name == value) => {
                self.cipher = *id;
            }
            ("compress-algo", Ok(algorithm @ ..=2)) => self.compression = algorithm as u8,
            ("convert-crlf", Ok(flag @ ..=1)) => self.converts_line_ends = flag == 1,
            ("unicode-mode", Ok(flag @ ..=1)) => self.is_unicode = flag == 1,
            ("s2k-count", Ok(count @ 1024..)) => {
                self.iterations = (0..=u8::MAX).find(|code| hashed_bytes(*code) >= count).ok_or_else(illegal)?;
            }
            // Data is always written in stored blocks, and these are the only values of the other options.
            ("compress-level", Ok(..=9)) | ("disable-mdc" | "sess-key", Ok(0)) | ("s2k-mode", Ok(3)) => {}
            ("s2k-digest-algo", _) if value == "sha1" => {}
            _ => return Err(unsupported(format!("PGP option \"{option}\""))),
        }
        Ok(())
    }
}
