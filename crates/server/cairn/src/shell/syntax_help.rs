//! `\h`: the syntax of Cairn's own statements, from the manual.

const REFERENCE: &str = include_str!("../../../../../docs/reference/sql.md");

const OTHERS: &str = "PostgreSQL's statements: https://www.postgresql.org/docs/15/sql-commands.html";

/// The forms that contain all words of `topic`.
pub fn about(topic: &str) -> String {
    let topic = topic.to_lowercase();
    let blocks = REFERENCE.split("```").filter_map(|block| block.strip_prefix("text\n"));
    let is_wanted = |form: &&str| topic.split_whitespace().all(|word| form.to_lowercase().contains(word));
    let forms: Vec<&str> = blocks.flat_map(str::lines).filter(is_wanted).collect();
    if forms.is_empty() { format!("{OTHERS}\n") } else { format!("Cairn adds:\n  {}\n{OTHERS}\n", forms.join("\n  ")) }
}
