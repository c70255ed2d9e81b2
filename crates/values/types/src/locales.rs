//! The settings `lc_monetary`, `lc_numeric` and `lc_time`.
//!
//! They accept any locale, because applications and dumps set them without need. Only the formats of C and of American English are
//! implemented, so an operation whose result depends on another locale fails.

use sqlstate::{SqlError, SqlResult};

/// The formats of a locale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conventions {
    #[default]
    C,
    /// They differ from C only in having a currency symbol.
    American,
    Unsupported,
}

impl Conventions {
    /// Takes a name of Unix or of Windows. The empty name is the server's default.
    pub fn of(locale: &str) -> Conventions {
        match locale.split(['.', '@']).next().unwrap_or_default() {
            "" | "C" | "c" | "POSIX" => Conventions::C,
            "en_US" | "en-US" | "English_United States" => Conventions::American,
            _ => Conventions::Unsupported,
        }
    }

    fn require(self, operation: &str, setting: &str) -> SqlResult<()> {
        if self != Conventions::Unsupported {
            return Ok(());
        }
        let error = SqlError::not_supported(format!("{operation} under an {setting} other than C and en_US"));
        Err(error.with_hint(format!("Set {setting} to 'en_US.UTF-8' to use American formats.")))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Locales {
    pub monetary: Conventions,
    pub numeric: Conventions,
    pub time: Conventions,
}

impl Locales {
    /// Fails unless `money` counts cents and is written with a dollar sign.
    pub fn require_dollars(self) -> SqlResult<()> {
        self.monetary.require("a conversion of money", "lc_monetary")
    }

    /// Fails unless numbers have a decimal point, and commas between their groups.
    pub fn require_decimal_point(self) -> SqlResult<()> {
        self.numeric.require("the pattern D or G", "lc_numeric")
    }

    /// Fails unless months and days have English names.
    pub fn require_english_names(self) -> SqlResult<()> {
        self.time.require("the prefix TM", "lc_time")
    }

    /// The text of the pattern `L`.
    pub fn currency_symbol(self) -> SqlResult<char> {
        self.monetary.require("the pattern L", "lc_monetary")?;
        Ok(if self.monetary == Conventions::American { '$' } else { ' ' })
    }
}
