//! Text search configurations with random chains of dictionaries.

use super::Generator;
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

const DICTIONARIES: &[&str] = &[
    "TEMPLATE = simple, StopWords = english",
    "TEMPLATE = simple, StopWords = german, Accept = false",
    "TEMPLATE = snowball, Language = french",
    "TEMPLATE = snowball, Language = english, StopWords = german",
];
const TOKENS: &[&str] = &["asciiword", "word, asciiword", "uint, float", "asciihword", "hword_asciipart", "tag, email"];
const WORDS: &[&str] = &["The", "und", "Running", "forêts", "well-made", "12", "3.5", "<b>", "ann@sea.org", "cats"];

impl Generator<'_> {
    /// Defines a configuration, and converts a text with it.
    pub(super) fn text_search_statement(mut self, unique: usize) -> Statement {
        let name = format!("words{unique}");
        let source = self.random.pick(&["COPY = english", "COPY = simple", "PARSER = default"]);
        let mut statements = vec![
            sql!("CREATE TEXT SEARCH DICTIONARY {} ({})", &name, self.random.pick(DICTIONARIES)),
            sql!("CREATE TEXT SEARCH CONFIGURATION {} ({})", &name, source),
        ];
        for tokens in self.random.some(TOKENS, 3) {
            let change = match self.random.below(4) {
                0 => sql!("DROP MAPPING IF EXISTS FOR {}", tokens),
                1 => sql!("ALTER MAPPING REPLACE simple WITH {}", &name),
                _ => sql!("ALTER MAPPING FOR {} WITH {}{}", tokens, &name, self.maybe(50, |_| sql!(", german_stem"))),
            };
            statements.push(self.removable(sql!("ALTER TEXT SEARCH CONFIGURATION {} {}", &name, change)));
        }
        let function = self.random.pick(&["to_tsvector", "phraseto_tsquery", "plainto_tsquery"]);
        statements.push(sql!("SELECT {}('{}', '{}')::text", function, &name, self.random.shuffled(WORDS).join(" ")));
        self.finish(Kind::Utility, Sql::join("; ", statements))
    }
}
