//! The names that PostgreSQL generates from those of a table and its columns.

use types::NAME_BYTES_MAX;

/// `first_second_label`. If that is too long, the longer of the first two parts is shortened; the label never is.
pub fn make(first: &str, second: Option<&str>, label: &str) -> String {
    let label_len = if label.is_empty() { 0 } else { label.len() + 1 };
    let available = NAME_BYTES_MAX - label_len - usize::from(second.is_some());
    let (mut a, mut b) = (first.len(), second.map_or(0, str::len));
    while a + b > available {
        if a > b { a -= 1 } else { b -= 1 }
    }
    let mut name = clip(first, a).to_owned();
    if let Some(second) = second {
        name.push('_');
        name.push_str(clip(second, b));
    }
    if !label.is_empty() {
        name.push('_');
        name.push_str(label);
    }
    name
}

/// At most `bytes` of the text, without cutting a character.
pub fn clip(text: &str, bytes: usize) -> &str {
    let mut end = bytes.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Like [`make`], with the lowest suffix that makes the name unique (PostgreSQL's `ChooseRelationName`).
pub fn choose(first: &str, second: Option<&str>, label: &str, taken: impl Fn(&str) -> bool) -> String {
    let mut name = make(first, second, label);
    let mut pass = 0;
    while taken(&name) {
        pass += 1;
        name = make(first, second, &format!("{label}{pass}"));
    }
    name
}
