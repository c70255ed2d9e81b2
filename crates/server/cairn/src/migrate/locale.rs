//! The locale of a database, which is fixed when the database is created.

use postgres_protocol::escape::escape_literal;

use super::difference::Difference;
use crate::peer::{DATABASE, Peer};
use crate::verb::Failure;

/// The subjects of its differences.
pub const COLLATION: &str = "DATABASE COLLATION";
const CTYPE: &str = "DATABASE CTYPE";

const ICU: &str = "i";
const BUILTIN: &str = "b";

pub struct Locale {
    /// `datlocprovider`, which is empty before PostgreSQL 15.
    provider: String,
    collate: String,
    ctype: String,
    /// The locale of ICU or of the built-in provider.
    name: String,
    rules: String,
    encoding: String,
}

impl Locale {
    pub async fn of(peer: &Peer) -> Result<Locale, Failure> {
        // The columns depend on the version of PostgreSQL.
        let query = format!(
            "SELECT d->>'datlocprovider', datcollate, datctype, coalesce(d->>'datlocale', d->>'daticulocale'),
                 d->>'daticurules', pg_encoding_to_char(encoding)
             FROM pg_database, to_jsonb(pg_database) d WHERE oid = {DATABASE}"
        );
        let [provider, collate, ctype, name, rules, encoding] = peer.rows(&query).await?.pop().unwrap_or_default();
        Ok(Locale { provider, collate, ctype, name, rules, encoding })
    }

    /// The options of CREATE DATABASE for this locale, in UTF-8.
    pub fn options(&self) -> String {
        let in_utf8 = |name: &str| match self.encoding == "UTF8" || is_c(name) {
            true => escape_literal(name),
            false => escape_literal(&format!("{}.UTF-8", without_encoding(name))),
        };
        let (name, rules) = (escape_literal(&self.name), escape_literal(&self.rules));
        let provider = match self.provider.as_str() {
            ICU if self.rules.is_empty() => format!("icu ICU_LOCALE {name}"),
            ICU => format!("icu ICU_LOCALE {name} ICU_RULES {rules}"),
            BUILTIN => format!("builtin BUILTIN_LOCALE {name}"),
            _ => "libc".to_owned(),
        };
        format!("LOCALE_PROVIDER {provider} LC_COLLATE {} LC_CTYPE {}", in_utf8(&self.collate), in_utf8(&self.ctype))
    }

    /// How text is sorted, in words that are the same for all spellings of a locale.
    fn order(&self) -> String {
        match self.provider.as_str() {
            ICU if self.rules.is_empty() => format!("the collation {}", self.name.replace('_', "-")),
            ICU => format!("the collation {} with the rules {}", self.name.replace('_', "-"), self.rules),
            _ if self.uses_c_library() => {
                format!("the C library's collation {}", without_encoding(&self.collate).replace('_', "-"))
            }
            _ => "code point".to_owned(),
        }
    }

    fn uses_c_library(&self) -> bool {
        !matches!(self.provider.as_str(), ICU | BUILTIN) && !is_c(without_encoding(&self.collate))
    }
}

fn is_c(locale: &str) -> bool {
    matches!(locale, "C" | "POSIX")
}

fn without_encoding(locale: &str) -> &str {
    locale.split(['.', '@']).next().unwrap_or_default()
}

/// How text is sorted and changes its case on each side, where they differ.
pub async fn differences(source: &Peer, target: &Peer) -> Result<Vec<Difference>, Failure> {
    let (locale, in_cairn) = (Locale::of(source).await?, Locale::of(target).await?);
    let is_ascii = is_c(if locale.name.is_empty() { &locale.ctype } else { &locale.name });
    let letters = [is_ascii, target.value("SELECT upper('é') = 'é'").await? == "t"]
        .map(|is_ascii| format!("upper, lower and ILIKE know {} letters", if is_ascii { "only ASCII" } else { "all" }));
    let extensions_know_only_ascii = is_ascii || is_c(&locale.ctype);
    let orders = [locale, in_cairn].map(|it| format!("text is sorted by {}", it.order()));
    let differing = [(COLLATION, orders), (CTYPE, letters)].into_iter().filter(|(_, [ours, theirs])| ours != theirs);
    let difference = |(subject, [wanted, present]): (&str, [String; 2])| {
        Difference::of_property(subject.to_owned(), Some(wanted), Some(present))
    };
    let mut differences: Vec<Difference> = differing.map(difference).collect();
    if extensions_know_only_ascii {
        let query = "SELECT extname FROM pg_extension WHERE extname IN ('citext', 'pg_trgm') ORDER BY 1";
        for [name] in source.rows(query).await? {
            let [wanted, present] = ["only ASCII", "all"].map(|letters| format!("it knows {letters} letters"));
            differences.push(Difference::of_property(format!("LETTERS {name}"), Some(wanted), Some(present)));
        }
    }
    Ok(differences)
}

/// Says what is stored or computed in another way in Cairn.
pub async fn notes(source: &Peer) -> Result<Vec<String>, Failure> {
    let (locale, mut notes) = (Locale::of(source).await?, Vec::new());
    if locale.uses_c_library() {
        notes.push(format!("Cairn computes {} with ICU, so rare characters may sort differently", locale.order()));
    }
    if locale.encoding != "UTF8" {
        notes.push(format!("the encoding is {} on the source, but UTF8 in Cairn", locale.encoding));
    }
    let named = "SELECT DISTINCT 'the collation ' || collname || ' has the order of the C library on the source, \
                     but that of ICU in Cairn'
                 FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation
                 WHERE collprovider = 'c' AND collcollate !~ '^(C|POSIX)([.]|$)'";
    notes.extend(source.column(named).await?);
    Ok(notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locale(columns: [&str; 6]) -> Locale {
        let [provider, collate, ctype, name, rules, encoding] = columns.map(str::to_owned);
        Locale { provider, collate, ctype, name, rules, encoding }
    }

    #[test]
    fn a_locale_is_created_in_utf8() {
        let latin = locale(["", "de_DE@euro", "C", "", "", "LATIN9"]);
        assert_eq!(latin.options(), "LOCALE_PROVIDER libc LC_COLLATE 'de_DE.UTF-8' LC_CTYPE 'C'");
        let builtin = locale(["b", "en_US.utf8", "en_US.utf8", "C.UTF-8", "", "UTF8"]);
        assert!(
            builtin.options().starts_with("LOCALE_PROVIDER builtin BUILTIN_LOCALE 'C.UTF-8' LC_COLLATE 'en_US.utf8'")
        );
        assert_eq!(builtin.order(), "code point");
    }

    #[test]
    fn the_spellings_of_a_locale_have_one_order() {
        let of_library = |name: &str| locale(["c", name, name, "", "", "UTF8"]).order();
        assert_eq!(of_library("en_US.UTF-8"), of_library("en_US.utf8"));
        assert_ne!(of_library("en_US.utf8"), locale(["i", "C", "C", "en-US", "", "UTF8"]).order());
        assert_eq!(["C", "C.UTF-8"].map(of_library), ["code point", "code point"]);
    }
}
