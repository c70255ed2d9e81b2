//! Short scripts for features that have tables of their own. Each is derived from a context-free grammar in `grammars/`.
//!
//! A rule starts with `name:`. Its alternatives are the words on that line, or the lines below it that are indented once. A
//! line that is indented twice continues the previous one. `$name` stands for a random alternative of that rule.
//! Every grammar has the rules `setup` and `cleanup`. Between them run `change` and `query`, which are compared with the
//! reference, or else `prepare`, `probe` and `check`, which run on the subject only. A grammar with `write` in place of `query`
//! follows each by `calls`, which returns the calls of functions that it has made.
//!
//! A script shares its schema with the round's prelude. If a name collides, `setup` fails on both servers and nothing is tested.

use std::collections::BTreeMap;

use super::random::Random;
use crate::statement::{Kind, Latitude, Statement};

const SHARED: &str = include_str!("../../grammars/shared.txt");

/// The work of a query can grow exponentially with its relations, and would then be taken for a hang.
const RELATIONS_MAX: usize = 7;

/// Each grammar, and whether it needs PostgreSQL 18.
const GRAMMARS: [(&str, bool); 16] = [
    (include_str!("../../grammars/calls.txt"), false),
    (include_str!("../../grammars/cube.txt"), false),
    (include_str!("../../grammars/definitions.txt"), false),
    (include_str!("../../grammars/domains.txt"), false),
    (include_str!("../../grammars/event_triggers.txt"), false),
    (include_str!("../../grammars/intarray.txt"), false),
    (include_str!("../../grammars/large_objects.txt"), false),
    (include_str!("../../grammars/ltree.txt"), false),
    (include_str!("../../grammars/nested_writes.txt"), false),
    (include_str!("../../grammars/newer_values.txt"), true),
    (include_str!("../../grammars/plans.txt"), false),
    (include_str!("../../grammars/record_names.txt"), false),
    (include_str!("../../grammars/row_fields.txt"), false),
    (include_str!("../../grammars/settings.txt"), false),
    (include_str!("../../grammars/words.txt"), false),
    (include_str!("../../grammars/write_order.txt"), false),
];

pub(super) fn script(random: &mut Random, additions: bool) -> Vec<Statement> {
    let (text, _) =
        random.choose_where(&GRAMMARS, |(_, is_newer)| additions || !is_newer).expect("some need only version 15");
    let grammar = Grammar::parse(text);
    let statement = |rule: &str| match rule {
        "query" => Statement::new(Kind::Query, grammar.query(random)),
        "write" => Statement::new(Kind::Write, grammar.expand(rule, random)),
        "calls" => Statement {
            latitude: Latitude { fewer_rows: true, ..Latitude::default() },
            ..Statement::new(Kind::Write, grammar.expand(rule, random))
        },
        "prepare" | "probe" => Statement::new(Kind::Probe, grammar.expand(rule, random)),
        "check" => Statement::new(Kind::Check, grammar.expand(rule, random)),
        _ => Statement::new(Kind::Utility, grammar.expand(rule, random)),
    };
    grammar.steps().map(statement).collect()
}

/// The alternatives of each rule.
struct Grammar(BTreeMap<String, Vec<String>>);

impl Grammar {
    fn parse(text: &str) -> Grammar {
        let text = [SHARED, text].concat().replace("\n        ", " ");
        let mut rules: Vec<(String, Vec<String>)> = Vec::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            if let Some(alternative) = line.strip_prefix("    ") {
                rules.last_mut().expect("an alternative follows a name").1.push(alternative.to_owned());
            } else {
                let (name, words) = line.split_once(':').expect("a rule starts with its name");
                rules.push((name.to_owned(), words.split_whitespace().map(str::to_owned).collect()));
            }
        }
        Grammar(rules.into_iter().collect())
    }

    /// The rule of each statement of a script.
    fn steps(&self) -> impl Iterator<Item = &'static str> {
        let body = if self.0.contains_key("probe") {
            ["prepare", "probe", "check"].repeat(8)
        } else if self.0.contains_key("calls") {
            ["change", "write", "calls", "write", "calls", "write", "calls"].repeat(4)
        } else {
            ["change", "query", "query"].repeat(4)
        };
        ["setup"].into_iter().chain(body).chain(["cleanup"])
    }

    fn query(&self, random: &mut Random) -> String {
        loop {
            let query = self.expand("query", random);
            if query.matches(" FROM ").count() + query.matches(" JOIN ").count() <= RELATIONS_MAX {
                return query;
            }
        }
    }

    fn expand(&self, rule: &str, random: &mut Random) -> String {
        let alternative = random.pick(&self.0[rule]);
        substitute(&alternative, &mut |name| self.expand(name, random))
    }
}

/// Replaces each `$name`, and keeps other dollar signs.
fn substitute(text: &str, value_of: &mut dyn FnMut(&str) -> String) -> String {
    let mut parts = text.split('$');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_lowercase).count());
        out += &if name.is_empty() { "$".to_owned() } else { value_of(name) };
        out += rest;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_that_is_used_has_alternatives() {
        for (text, _) in GRAMMARS {
            let grammar = Grammar::parse(text);
            substitute(&format!("${} {text}", Vec::from_iter(grammar.steps()).join(" $")), &mut |name| {
                assert!(grammar.0.get(name).is_some_and(|alternatives| !alternatives.is_empty()), "{name}");
                String::new()
            });
        }
    }

    #[test]
    fn rules_nest_and_lines_continue() {
        let grammar = Grammar::parse("block:\n    DO $$ $word\n        $word_1 $$\nword: a\n");
        assert_eq!(grammar.expand("block", &mut Random::new(1)), "DO $$ a a_1 $$");
    }
}
