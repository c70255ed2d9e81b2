//! Character encodings. Text is stored as UTF-8; clients, COPY and `convert` read and write it in others.

mod convert;

use encoding_rs as charsets;

pub use convert::{Converter, utf8_text};

use sqlstate::{SqlError, SqlResult};

/// One of PostgreSQL's encodings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(usize);

/// How an encoding relates to Unicode. `encoding_rs` has the tables of web browsers, which define more than PostgreSQL's.
#[derive(Clone, Copy)]
enum Conversion {
    /// The bytes are taken as UTF-8.
    None,
    /// One byte for each character; 0x80 to 0x9f are control characters.
    Iso(&'static charsets::Encoding),
    /// One byte for each character; those that browsers read as control characters, and the listed ones, are undefined.
    CodePage(&'static charsets::Encoding, &'static [u8]),
    /// Characters of one to three bytes, all beyond ASCII unless they are ASCII.
    Euc(&'static charsets::Encoding),
    /// Characters of one or two bytes, the second of which may look like ASCII. GB18030 also has four.
    DoubleByte(&'static charsets::Encoding),
    Unsupported,
}

use Conversion::{CodePage, DoubleByte, Euc, Iso, Unsupported};

/// In the order of PostgreSQL's numbers: the name, other names, and the conversion.
static ENCODINGS: [(&str, &str, Conversion); 42] = [
    ("SQL_ASCII", "", Conversion::None),
    ("EUC_JP", "", Euc(&charsets::EUC_JP_INIT)),
    ("EUC_CN", "", Euc(&charsets::GBK_INIT)),
    ("EUC_KR", "", Euc(&charsets::EUC_KR_INIT)),
    ("EUC_TW", "", Unsupported),
    ("EUC_JIS_2004", "", Unsupported),
    ("UTF8", "unicode", Conversion::None),
    ("MULE_INTERNAL", "", Unsupported),
    ("LATIN1", "iso88591", Iso(&charsets::WINDOWS_1252_INIT)),
    ("LATIN2", "iso88592", Iso(&charsets::ISO_8859_2_INIT)),
    ("LATIN3", "iso88593", Iso(&charsets::ISO_8859_3_INIT)),
    ("LATIN4", "iso88594", Iso(&charsets::ISO_8859_4_INIT)),
    ("LATIN5", "iso88599", Iso(&charsets::WINDOWS_1254_INIT)),
    ("LATIN6", "iso885910", Iso(&charsets::ISO_8859_10_INIT)),
    ("LATIN7", "iso885913", Iso(&charsets::ISO_8859_13_INIT)),
    ("LATIN8", "iso885914", Iso(&charsets::ISO_8859_14_INIT)),
    ("LATIN9", "iso885915", Iso(&charsets::ISO_8859_15_INIT)),
    ("LATIN10", "iso885916", Iso(&charsets::ISO_8859_16_INIT)),
    ("WIN1256", "windows1256", CodePage(&charsets::WINDOWS_1256_INIT, &[])),
    ("WIN1258", "windows1258 abc tcvn tcvn5712 vscii", CodePage(&charsets::WINDOWS_1258_INIT, &[])),
    ("WIN866", "windows866 alt", CodePage(&charsets::IBM866_INIT, &[])),
    ("WIN874", "windows874", CodePage(&charsets::WINDOWS_874_INIT, &[])),
    ("KOI8R", "koi8", CodePage(&charsets::KOI8_R_INIT, &[])),
    ("WIN1251", "windows1251 win", CodePage(&charsets::WINDOWS_1251_INIT, &[])),
    ("WIN1252", "windows1252", CodePage(&charsets::WINDOWS_1252_INIT, &[])),
    ("ISO_8859_5", "", Iso(&charsets::ISO_8859_5_INIT)),
    ("ISO_8859_6", "", Iso(&charsets::ISO_8859_6_INIT)),
    ("ISO_8859_7", "", Iso(&charsets::ISO_8859_7_INIT)),
    ("ISO_8859_8", "", Iso(&charsets::ISO_8859_8_INIT)),
    ("WIN1250", "windows1250", CodePage(&charsets::WINDOWS_1250_INIT, &[])),
    ("WIN1253", "windows1253", CodePage(&charsets::WINDOWS_1253_INIT, &[])),
    ("WIN1254", "windows1254", CodePage(&charsets::WINDOWS_1254_INIT, &[])),
    ("WIN1255", "windows1255", CodePage(&charsets::WINDOWS_1255_INIT, &[0xca])),
    ("WIN1257", "windows1257", CodePage(&charsets::WINDOWS_1257_INIT, &[])),
    ("KOI8U", "", CodePage(&charsets::KOI8_U_INIT, &[0xae, 0xbe])),
    ("SJIS", "mskanji shiftjis win932 windows932", DoubleByte(&charsets::SHIFT_JIS_INIT)),
    ("BIG5", "win950 windows950", DoubleByte(&charsets::BIG5_INIT)),
    ("GBK", "win936 windows936", DoubleByte(&charsets::GBK_INIT)),
    ("UHC", "win949 windows949", DoubleByte(&charsets::EUC_KR_INIT)),
    ("GB18030", "", DoubleByte(&charsets::GB18030_INIT)),
    ("JOHAB", "", Unsupported),
    ("SHIFT_JIS_2004", "", Unsupported),
];

impl Encoding {
    pub const UTF8: Encoding = Encoding(6);

    /// Case and punctuation in the name are ignored.
    pub fn named(name: &str) -> Option<Encoding> {
        let plain = |name: &str| name.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "");
        let wanted = plain(name);
        let is_it =
            |name: &str, aliases: &str| plain(name) == wanted || aliases.split_whitespace().any(|a| a == wanted);
        ENCODINGS.iter().position(|(name, aliases, _)| is_it(name, aliases)).map(Encoding)
    }

    pub fn from_number(number: i32) -> Option<Encoding> {
        usize::try_from(number).ok().filter(|at| *at < ENCODINGS.len()).map(Encoding)
    }

    pub fn number(self) -> i32 {
        self.0 as i32
    }

    pub fn name(self) -> &'static str {
        ENCODINGS[self.0].0
    }

    /// The most bytes that a character takes, as PostgreSQL counts them.
    pub fn max_length(self) -> i32 {
        match (self.name(), self.conversion()) {
            ("UTF8" | "EUC_TW" | "MULE_INTERNAL" | "GB18030", _) => 4,
            ("EUC_JIS_2004" | "JOHAB", _) | (_, Euc(_)) => 3,
            (_, DoubleByte(_) | Unsupported) => 2,
            _ => 1,
        }
    }

    #[inline]
    fn conversion(self) -> Conversion {
        ENCODINGS[self.0].2
    }

    /// 0A000 if the encoding is not supported.
    pub fn converter(self) -> SqlResult<Converter> {
        if matches!(self.conversion(), Unsupported) {
            let message = format!("conversion to and from encoding \"{}\" is not supported", self.name());
            return Err(
                SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Convert the data to UTF8 first.")
            );
        }
        Ok(Converter(self))
    }
}
