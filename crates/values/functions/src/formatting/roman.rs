//! Roman numerals: of numbers (`RN`) and of months (`RM`).

/// December comes first, so that a numeral is tried before its prefixes.
pub(super) const MONTHS: [&str; 12] = ["XII", "XI", "X", "IX", "VIII", "VII", "VI", "V", "IV", "III", "II", "I"];

const NUMERALS: [(i32, &str); 13] = [
    (1000, "M"),
    (900, "CM"),
    (500, "D"),
    (400, "CD"),
    (100, "C"),
    (90, "XC"),
    (50, "L"),
    (40, "XL"),
    (10, "X"),
    (9, "IX"),
    (5, "V"),
    (4, "IV"),
    (1, "I"),
];

/// As wide as the longest numeral, MMMDCCCLXXXVIII.
pub(super) const WIDTH: usize = 15;

/// 1 to 3999; others do not fit.
pub(super) fn numeral(mut number: i32) -> String {
    if !(1..=3999).contains(&number) {
        return "#".repeat(WIDTH);
    }
    let mut out = String::new();
    for (value, numeral) in NUMERALS {
        while number >= value {
            out.push_str(numeral);
            number -= value;
        }
    }
    out
}

/// The value of the numeral, in either case, with which a text begins. Only the form that [`numeral`] writes is valid.
pub(super) fn read(text: &[u8]) -> Option<i32> {
    let letters = text.trim_ascii_start().iter().map(|byte| char::from(byte.to_ascii_uppercase()));
    let written: String = letters.take_while(|letter| "IVXLCDM".contains(*letter)).take(WIDTH).collect();
    let (mut rest, mut number) = (written.as_str(), 0);
    for (value, symbol) in NUMERALS {
        while let Some(after) = rest.strip_prefix(symbol) {
            (rest, number) = (after, number + value);
        }
    }
    (numeral(number) == written).then_some(number)
}

#[cfg(test)]
mod tests {
    #[test]
    fn numerals() {
        for (number, text) in [(1, "I"), (485, "CDLXXXV"), (1994, "MCMXCIV"), (3888, "MMMDCCCLXXXVIII")] {
            assert_eq!(super::numeral(number), text);
        }
        assert_eq!((super::numeral(0), super::numeral(4000)), ("#".repeat(15), "#".repeat(15)));
    }
}
