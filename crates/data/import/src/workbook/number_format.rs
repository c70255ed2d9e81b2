//! What the number format of a cell says about its value (ECMA-376, part 1, section 18.8.31).

/// The codes of the format, without its literals: text in quotes or brackets, and characters after `\`, `_` or `*`.
fn codes(format: &str) -> String {
    let (mut codes, mut letters) = (String::new(), format.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '"' => drop(letters.find(|it| *it == '"')),
            '[' => drop(letters.find(|it| *it == ']')),
            '\\' | '_' | '*' => drop(letters.next()),
            _ => codes.push(letter.to_ascii_lowercase()),
        }
    }
    codes
}

/// The letters and currency signs that the format shows beside a positive number, such as `kg` or `€`.
pub fn unit(format: &str) -> String {
    let section = format.split(';').next().unwrap_or_default().replace("General", "").replace("E+", "");
    let (mut unit, mut letters) = (String::new(), section.chars());
    while let Some(letter) = letters.next() {
        match letter {
            '[' => {
                // A currency is written as `[$€-407]`. Other brackets have colours and conditions.
                let bracket: String = letters.by_ref().take_while(|it| *it != ']').collect();
                unit.extend(bracket.strip_prefix('$').and_then(|currency| currency.split('-').next()));
            }
            '_' | '*' => drop(letters.next()),
            _ if letter.is_alphabetic() || letter == '$' || !letter.is_ascii() && !letter.is_whitespace() => {
                unit.push(letter)
            }
            _ => {}
        }
    }
    unit
}

pub fn is_percentage(format: &str) -> bool {
    format.contains('%') && codes(format).contains('%')
}

/// True for a format such as `h:mm`.
pub fn shows_only_time(format: &str) -> bool {
    let codes = codes(format);
    codes.contains(['h', 's']) && !codes.contains(['d', 'y'])
}

/// True for a format with the digits of a number, such as `0.00 kg`. The letters of its unit look like the codes of a date.
pub fn has_digits(format: &str) -> bool {
    let codes = codes(format);
    let first = codes.split(';').next().unwrap_or_default();
    // The zeros in `ss.00` are fractions of a second, and so are those in `[s].00`, whose bracket is gone.
    let is_fraction = |(before, _): &(&str, &str)| before.ends_with('s') || before.is_empty() && format.contains("s]");
    let before_fraction = first.split_once(".0").filter(is_fraction).map_or(first, |(before, _)| before);
    before_fraction.contains(['0', '#', '?']) || first.starts_with("general")
}

/// The number of digits to which the format pads an integer, as `00000-0000` does to nine.
pub fn padded_width(format: &str, number: f64) -> usize {
    if !format.contains('0') {
        return 0;
    }
    let section = format.split(';').find(|section| condition_holds(section, number)).unwrap_or_default();
    let codes = codes(section);
    // In `000.000.000-00` the points are punctuation. A single one begins a fraction.
    if codes.contains(['%', ',', '?']) || codes.contains("e+") || codes.matches('.').count() == 1 {
        return 0;
    }
    codes.chars().skip_while(|code| *code != '0').filter(|code| matches!(code, '0' | '#')).count()
}

/// A section may have a condition, as in `[<=99999]00000;00000-0000`.
fn condition_holds(section: &str, number: f64) -> bool {
    let mut brackets = section.split('[').skip(1).filter_map(|rest| Some(rest.split_once(']')?.0));
    let Some(condition) = brackets.find(|it| it.starts_with(['<', '=', '>'])) else { return true };
    condition.trim_start_matches(['<', '=', '>']).parse().is_ok_and(|limit: f64| {
        condition.contains(if number < limit {
            '<'
        } else if number > limit {
            '>'
        } else {
            '='
        })
    })
}
