//! The texts that a spreadsheet takes for a formula when it opens a CSV or TSV file. Quotes do not prevent that.

const EQUALS_SIGNS: [char; 2] = ['=', '＝'];
const OTHER_SIGNS: [char; 6] = ['+', '-', '@', '＋', '－', '＠'];

/// True for every text that begins like a formula. Leading apostrophes are ignored, so that adding one can be undone.
pub(crate) fn looks_like_formula(text: &str) -> bool {
    let bare = text.trim_start_matches('\'');
    let is_number = || matches!(bare.as_bytes(), [b'-', b'0'..=b'9', ..]) && bare.parse::<f64>().is_ok();
    let has_sign = [&EQUALS_SIGNS[..], &OTHER_SIGNS].iter().any(|signs| bare.trim_start().starts_with(*signs));
    bare.starts_with(['\t', '\r', '\n']) || has_sign && !is_number()
}

/// True for a text that a spreadsheet would run. After a sign other than `=`, it must call a function or a program, refer to a
/// cell, or calculate. `-5`, `+49 30 1234`, `@ann` and `- milk` do not. The console's `export.js` has the same rule.
pub fn runs_as_formula(text: &str) -> bool {
    let text = text.trim_start();
    if let Some(rest) = text.strip_prefix(EQUALS_SIGNS) {
        return rest.contains(char::is_alphanumeric);
    }
    let Some(rest) = text.strip_prefix(OTHER_SIGNS) else { return false };
    let is_arithmetic = rest.contains(|letter: char| letter.is_ascii_digit())
        && rest.contains(['+', '*', '^'])
        && rest.chars().all(|letter| letter.is_ascii_digit() || "+-*/^(). ".contains(letter));
    let starts_program = rest.split_once('|').is_some_and(|(_, topic)| topic.contains('!'));
    let mut operands = rest.split(|letter| "+-*/^&=<>@,;".contains(letter));
    is_arithmetic || starts_program || operands.any(is_call) && !has_scope(rest) || refers_to_cell(rest)
}

/// True for `Fix(parser): empty input`, whose only bracket has a word and ends a label.
fn has_scope(text: &str) -> bool {
    let parts = text.split_once('(').and_then(|(_, rest)| rest.split_once("): "));
    parts
        .is_some_and(|(scope, rest)| scope.chars().all(char::is_alphabetic) && !scope.is_empty() && !rest.contains('('))
}

/// True for `SUM(…` and `(SUM (…`, but not for a phrase such as `buy milk (cold)`.
fn is_call(operand: &str) -> bool {
    let operand = operand.trim_start_matches(|letter: char| letter == '(' || letter.is_whitespace());
    let is_name = |name: &str| name.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '.' | '_'));
    operand.starts_with(|letter: char| letter.is_alphabetic() || letter == '_')
        && operand.split_once('(').is_some_and(|(name, _)| is_name(name.trim_end()))
}

/// True if the text begins with a reference in upper case, has one to another sheet, or calculates with only references and
/// numbers. A single word such as `bo42` is more likely a name.
fn refers_to_cell(text: &str) -> bool {
    let operands: Vec<&str> = text.split(|letter| "+-*/^&".contains(letter)).collect();
    let bare = || operands.iter().map(|operand| operand.trim_matches([' ', '(', ')']));
    let is_number = |operand: &str| !operand.is_empty() && operand.chars().all(|it| it.is_ascii_digit() || it == '.');
    let mut after_sheets = text.split('!').skip(1).filter_map(|rest| rest.split(|it| "+-*/^&:)".contains(it)).next());
    is_cell(operands[0]) && !operands[0].contains(char::is_lowercase)
        || after_sheets.any(is_cell)
        || operands.len() > 1 && bare().any(is_cell) && bare().all(|operand| is_cell(operand) || is_number(operand))
}

/// True for `B2`, `b2` and `$B$2`.
fn is_cell(text: &str) -> bool {
    let name = text.replace('$', "");
    let row = name.trim_start_matches(|letter: char| letter.is_ascii_alphabetic());
    (1..=3).contains(&(name.len() - row.len())) && row.parse::<u32>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::{looks_like_formula, runs_as_formula};

    #[test]
    fn only_calls_references_and_calculations_run() {
        for text in
            ["=1+1", "\t=A1", "＝1", "+1+1", "-2*3", "@SUM(1,1)", "+ (LEN (1))", "-1&T(1)", "-a|'b'!A0", "+$B$2"]
                .into_iter()
                .chain(["+Sheet1!A1", "+'My sheet'!a1:b2", "+a1+b1", "-1+A1", "-(2 * b1)", "-f(x): &T(1)"])
        {
            assert!(runs_as_formula(text) && looks_like_formula(text), "{text}");
        }
        let numbers =
            ["-5", "-1e+10", "-$1,250.75", "-1 days +02:00:00", "-infinity", "+1 (555) 123-4567", "+49(0)30/12"];
        for text in numbers
            .into_iter()
            .chain(["", "-", "===", "=)", "@ann", "@bo42", "- buy milk (cold)", "'=1", "a=1"])
            .chain(["- Fix(parser): x", "- mp3 + more", "@ann hi!"])
        {
            assert!(!runs_as_formula(text), "{text}");
        }
    }
}
