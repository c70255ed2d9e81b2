//! Daitch-Mokotoff Soundex: a code of six digits for each way to pronounce a name.
//!
//! The crate `rphonetic` has another variant of the rules. Its codes would not match those that PostgreSQL has stored.

/// The digits of a sound at the start of a name, before a vowel, and elsewhere.
type Sound = [&'static str; 3];

const CODE_LENGTH: usize = 6;

/// It bounds the work. Only letters that have no digits could make more of them matter.
const LETTERS_MAX: usize = 255;

const END_OF_NAME: &[Sound] = &[["", "", ""]];

/// The letters from U+00C0 to U+00FF without their accents.
const LATIN_1: &[u8; 64] = b"AAAAAAECEEEEIIIIDNOOOOO OUUUUYDSAAAAAAECEEEEIIIIDNOOOOO OUUUUYDY";

/// The coding chart: spellings, and the sounds for which each can stand.
const CHART: &[(&str, &[Sound])] = &[
    ("AI AJ AY EI EJ EY OI OJ OY UI UJ UY UE", &[["0", "1", ""]]),
    ("AU", &[["0", "7", ""]]),
    ("A E I O U", &[["0", "", ""]]),
    ("Ą Ę", &[["", "", "6"], ["", "", ""]]),
    ("EU", &[["1", "1", ""]]),
    ("IA IE IO IU Y", &[["1", "", ""]]),
    ("J", &[["1", "", ""], ["4", "4", "4"]]),
    ("B F FB P PF PH V W", &[["7", "7", "7"]]),
    ("CHS KS X", &[["5", "54", "54"]]),
    ("C CH", &[["5", "5", "5"], ["4", "4", "4"]]),
    ("CK", &[["5", "5", "5"], ["45", "45", "45"]]),
    ("CS CSZ CZ CZS DRS DRZ DS DSH DSZ DZ DZH DZS S SCH SH SZ Z ZH ZS ZSCH ZSH", &[["4", "4", "4"]]),
    ("TC TCH TRS TRZ TS TSCH TSH TSZ TTCH TTS TTSCH TTSZ TTZ TZ TZS", &[["4", "4", "4"]]),
    ("D DT T TH", &[["3", "3", "3"]]),
    ("Ţ", &[["3", "3", "3"], ["4", "4", "4"]]),
    ("G K KH Q", &[["5", "5", "5"]]),
    ("H", &[["5", "5", ""]]),
    ("L", &[["8", "8", "8"]]),
    ("M N", &[["6", "6", "6"]]),
    ("MN NM", &[["66", "66", "66"]]),
    ("R", &[["9", "9", "9"]]),
    ("RS RZ", &[["94", "94", "94"], ["4", "4", "4"]]),
    ("SC SCHTCH SCHTSCH SCHTSH SHCH SHTCH SHTSH STCH STRS STRZ STSCH STSH", &[["2", "4", "4"]]),
    ("SZCS SZCZ ZDZ ZDZH ZHDZH", &[["2", "4", "4"]]),
    ("SCHD SCHT SD SHD SHT ST SZD SZT ZD ZHD", &[["2", "43", "43"]]),
];

/// One way to pronounce the start of a name.
#[derive(Default, PartialEq)]
struct Reading {
    code: String,
    /// The last digit of the last sound. The next sound does not repeat it.
    last: Option<char>,
    /// Whether the next sound was taken for a vowel. J can be either. `None` at the start.
    expects_vowel: Option<bool>,
}

/// The distinct codes, in the order in which they become complete. A text without letters has none.
pub(super) fn encode(text: &str) -> Vec<String> {
    let spellings = sounds_of(text);
    if spellings.is_empty() {
        return Vec::new();
    }
    let (mut codes, mut readings) = (Vec::new(), vec![Reading::default()]);
    for (position, sounds) in spellings.iter().enumerate() {
        let following = spellings.get(position + 1).copied().unwrap_or(END_OF_NAME);
        for reading in std::mem::take(&mut readings) {
            let pairs = sounds.iter().flat_map(|sound| following.iter().map(move |next| (sound, next)));
            for longer in pairs.filter_map(|(sound, next)| reading.extended(sound, next)) {
                if longer.code.len() == CODE_LENGTH {
                    push_distinct(&mut codes, longer.code);
                } else {
                    push_distinct(&mut readings, longer);
                }
            }
        }
    }
    for Reading { code, .. } in readings {
        push_distinct(&mut codes, format!("{code:0<CODE_LENGTH$}"));
    }
    codes
}

impl Reading {
    fn extended(&self, sound: &Sound, next: &Sound) -> Option<Reading> {
        let digits = match self.expects_vowel {
            None => sound[0],
            Some(expected) if expected != is_vowel(sound) => return None,
            Some(_) if is_vowel(next) => sound[1],
            Some(_) => sound[2],
        };
        let added = self.last.and_then(|last| digits.strip_prefix(last)).unwrap_or(digits);
        let code = self.code.chars().chain(added.chars()).take(CODE_LENGTH).collect();
        Some(Reading { code, last: digits.chars().next_back(), expects_vowel: Some(is_vowel(next)) })
    }
}

fn is_vowel(sound: &Sound) -> bool {
    matches!(sound[0], "0" | "1")
}

/// Divides a text into the longest spellings of the chart.
fn sounds_of(text: &str) -> Vec<&'static [Sound]> {
    let letters: String = text.chars().filter_map(letter).take(LETTERS_MAX).collect();
    let (mut rest, mut found) = (letters.as_str(), Vec::new());
    while let Some((spelling, sounds)) = longest_spelling(rest) {
        found.push(sounds);
        rest = &rest[spelling.len()..];
    }
    found
}

fn longest_spelling(letters: &str) -> Option<(&'static str, &'static [Sound])> {
    let all = CHART.iter().flat_map(|&(spellings, sounds)| spellings.split(' ').map(move |it| (it, sounds)));
    all.filter(|(spelling, _)| letters.starts_with(*spelling)).max_by_key(|(spelling, _)| spelling.len())
}

fn letter(character: char) -> Option<char> {
    let ascii = match character {
        'Ą' | 'ą' => return Some('Ą'),
        'Ę' | 'ę' => return Some('Ę'),
        'Ţ' | 'ţ' | 'Ț' | 'ț' => return Some('Ţ'),
        'À'..='ÿ' => char::from(LATIN_1[character as usize - 0xc0]),
        other => other.to_ascii_uppercase(),
    };
    ascii.is_ascii_uppercase().then_some(ascii)
}

fn push_distinct<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_codes_are_those_of_postgresql() {
        for (name, codes) in [
            ("Schwarzenegger", "479465 474659"),
            ("Ünal Çelik", "068585 068485"),
            ("Mnmn", "666000"),
            ("Jackson-Rosochowaciec", "145469 445469 154694 454694"),
            ("Straße ţąę", "294360 294300 294460 294400"),
            ("12 × 3", ""),
        ] {
            assert_eq!(super::encode(name).join(" "), codes, "{name}");
        }
    }
}
