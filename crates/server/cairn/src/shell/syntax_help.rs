//! `\h`: the syntax of Cairn's own statements, from the manual.

const REFERENCE: &str = include_str!("../../../../../docs/reference/sql.md");

const OTHERS: &str = "PostgreSQL's statements: https://www.postgresql.org/docs/15/sql-commands.html";

/// The forms that contain the words of `topic` in a row.
pub fn about(topic: &str) -> String {
    let topic = topic.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    let blocks = REFERENCE.split("```").filter_map(|block| block.strip_prefix("text\n"));
    let is_wanted = |form: &&str| form.to_lowercase().contains(&topic);
    let forms: Vec<&str> = blocks.flat_map(str::lines).filter(is_wanted).collect();
    if forms.is_empty() { format!("{OTHERS}\n") } else { format!("Cairn adds:\n  {}\n{OTHERS}\n", forms.join("\n  ")) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn words_in_other_places_of_a_form_do_not_match() {
        assert!(
            super::about("Create  Changefeed").contains("CHANGEFEED")
                && !super::about("create table").contains("CHANGEFEED")
        );
    }
}
