//! Decides whether two names are those of one buyer.
//!
//! "Jürgen Müller" orders again as "Dr. J. Mueller", and is the same customer. "Jana Müller" orders
//! with the e-mail address of "Jan Müller", and is another one. In doubt the names differ: a second
//! customer can be merged later, but an invoice with a stranger's name cannot be undone.

/// Words that say nothing about who is meant.
const TITLES: [&str; 9] = [
    "dr", "prof", "ing", "mag", "mr", "mrs", "ms", "herr", "frau",
];

/// Letters with accents, and how they are written without them.
const ACCENTS: [(&str, &str); 20] = [
    ("àáâãäåāăąæ", "a"),
    ("çćč", "c"),
    ("ďđ", "d"),
    ("èéêëēėęě", "e"),
    ("ğģ", "g"),
    ("ìíîïīįı", "i"),
    ("ķ", "k"),
    ("ĺļľł", "l"),
    ("ñńņň", "n"),
    ("òóôõöøōőœ", "o"),
    ("ŕř", "r"),
    ("śşšș", "s"),
    ("ß", "ss"),
    ("ţťț", "t"),
    ("ùúûüūůűų", "u"),
    ("ýÿ", "y"),
    ("źżž", "z"),
    ("ð", "d"),
    ("þ", "th"),
    // An apostrophe does not end a word.
    ("'’", ""),
];

/// Other spellings of one sound.
const SPELLINGS: [(&str, &str); 4] = [("ae", "a"), ("oe", "o"), ("ue", "u"), ("ph", "f")];

/// In a shorter word, one letter often makes another name. That word may also be a given name, as
/// in "Rossi Mario" and "Rossi Marco".
const SHORTEST_WORD_WITH_TYPO: usize = 7;

/// Whether two names differ only as one person's spellings do.
///
/// Case, accents, punctuation, titles and the order of the words never matter. Beyond that, one
/// name may have one more word, words may be shortened to their initials, and a long surname may
/// have one typo. At least one word must be the same.
#[must_use]
pub fn is_same_name(one: &str, other: &str) -> bool {
    let mut names = [words(one), words(other)];
    names.sort_by_key(Vec::len);
    let [shorter, mut unmatched] = names;

    // A name of signs alone has no words.
    if shorter.is_empty() {
        return one.trim() == other.trim();
    }

    // "Annemarie" is also written as "Anne-Marie".
    if shorter.concat() == unmatched.concat() {
        return true;
    }

    // A family name alone fits the whole family, and two more words may be a second person.
    if shorter.len() < 2 || unmatched.len() > shorter.len() + 1 {
        return false;
    }

    let mut differing = Vec::new();
    for word in &shorter {
        if take_word(&mut unmatched, |other| other == word).is_none() {
            differing.push(word);
        }
    }
    if differing.len() == shorter.len() {
        return false;
    }

    // One letter makes another given name, however long that is: Christina and Christiana.
    let surnames = [surname(one), surname(other)];
    differing.into_iter().all(|word| {
        take_word(&mut unmatched, |other| {
            let are_surnames = surnames.contains(word) && surnames.iter().any(|own| own == other);
            is_initial(word, other) || (are_surnames && is_typo(word, other))
        })
        .is_some()
    })
}

/// A name without what never matters to [`is_same_name`]. ERPs keep ids that are derived from this
/// text, so it must never change.
#[must_use]
pub fn name_key(name: &str) -> String {
    let mut words = words(name);
    words.sort_unstable();
    words.join(" ")
}

fn words(name: &str) -> Vec<String> {
    let mut plain = String::new();
    for letter in name.to_lowercase().chars() {
        let is_separate_accent = ('\u{300}'..='\u{36f}').contains(&letter);
        match ACCENTS.iter().find(|(letters, _)| letters.contains(letter)) {
            Some((_, replacement)) => plain.push_str(replacement),
            None if is_separate_accent => {}
            None => plain.push(letter),
        }
    }
    for (spelling, replacement) in SPELLINGS {
        plain = plain.replace(spelling, replacement);
    }

    plain
        .split(|letter: char| !letter.is_alphanumeric())
        .filter(|word| !word.is_empty() && !TITLES.contains(word))
        .map(str::to_owned)
        .collect()
}

/// The last word of a name, or the last before its comma, as in "Erste, Anna".
fn surname(name: &str) -> String {
    let before_comma = name.split(',').next().unwrap_or_default();
    words(before_comma).pop().unwrap_or_default()
}

/// Removes the first word that fits, and returns it.
fn take_word(words: &mut Vec<String>, fits: impl Fn(&str) -> bool) -> Option<String> {
    let place = words.iter().position(|word| fits(word))?;
    Some(words.remove(place))
}

/// Whether either word is the first letter of the other.
fn is_initial(one: &str, other: &str) -> bool {
    [(one, other), (other, one)]
        .into_iter()
        .any(|(initial, word)| {
            let is_one_letter = initial.len() == 1 && initial.chars().all(char::is_alphabetic);
            is_one_letter && word.starts_with(initial)
        })
}

/// Whether one letter is wrong or missing, or two neighbours are swapped.
///
/// The first and the last letter must be right, because they tell Hoffmann from Koffmann, and
/// Kowalski from Kowalska.
fn is_typo(one: &str, other: &str) -> bool {
    let one: Vec<char> = one.chars().collect();
    let other: Vec<char> = other.chars().collect();

    let is_long_enough = one.len().max(other.len()) >= SHORTEST_WORD_WITH_TYPO;
    let are_letters = one.iter().chain(&other).all(|sign| sign.is_alphabetic());
    let have_same_ends = one.first() == other.first() && one.last() == other.last();
    if !is_long_enough || !are_letters || !have_same_ends {
        return false;
    }

    // What remains without the common beginning and the common end.
    let (mut one, mut other) = (one.as_slice(), other.as_slice());
    while !one.is_empty() && one.first() == other.first() {
        (one, other) = (&one[1..], &other[1..]);
    }
    while !one.is_empty() && one.last() == other.last() {
        (one, other) = (&one[..one.len() - 1], &other[..other.len() - 1]);
    }

    match (one, other) {
        ([] | [_], [] | [_]) => true,
        ([first, second], _) => other == [*second, *first],
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{is_same_name, name_key};

    #[test]
    fn a_buyer_may_write_their_name_a_little_differently() {
        for (one, other) in [
            ("Anna Erste", " anna  ERSTE "),
            ("Anna Erste", "Erste, Anna"),
            ("Anna Erste", "Dr. Anna Erste"),
            ("Anna Erste", "A. Erste"),
            ("Anna Erste", "Anna Maria Erste"),
            ("Anna Erste", "Anna Erste-Zweiter"),
            ("Bernd Zweiter", "Bernd Zwieter"),
            ("Bernd Hoffmann", "Hofmann, Bernd"),
            ("Annemarie Erste", "Anne-Marie Erste"),
            ("Jürgen Müller", "Juergen Muller"),
            ("Jürgen Müller", "Ju\u{308}rgen MUELLER"),
            ("Stefan Meier", "Stephan Meier"),
            ("Katrin Groß", "Katrin Gross"),
            ("Ľubica Šťastná", "Lubica Stastna"),
            ("Sean O'Brien", "Seán OBrien"),
            ("山田 太郎", "山田太郎"),
        ] {
            assert!(is_same_name(one, other), "{one}, {other}");
            assert!(is_same_name(other, one), "{other}, {one}");
        }
    }

    #[test]
    fn relatives_and_strangers_are_other_buyers() {
        for (one, other) in [
            ("Anna Erste", "Bernd Zweiter"),
            ("Anna Erste", "Bernd Erste"),
            ("Anna Erste", "Anna Zweiter"),
            ("Anna Erste", "B. Erste"),
            ("Anna Erste", "A. E."),
            ("Anna Erste", "Erste"),
            ("Anna Erste", "Anna und Bernd Erste"),
            ("Jan Müller", "Jana Müller"),
            ("Lena Müller", "Lina Müller"),
            ("Maria Rossi", "Mario Rossi"),
            ("Maria Rossi", "Marta Rossi"),
            ("Mario Rossi", "Marco Rossi"),
            ("Rossi Mario", "Rossi Marco"),
            ("Karin Roth", "Katrin Roth"),
            ("Christina Roth", "Christiana Roth"),
            ("Roth, Christina", "Roth, Christiana"),
            ("Alex Kowalski", "Alex Kowalska"),
            ("Daniel Roth", "Daniela Roth"),
            ("Hanna Roth", "Janna Roth"),
            ("Buyer 1", "Buyer 12"),
            ("Buyer 1000001", "Buyer 1001001"),
            ("Anna Erste", "-"),
        ] {
            assert!(!is_same_name(one, other), "{one}, {other}");
            assert!(!is_same_name(other, one), "{other}, {one}");
        }
    }

    #[test]
    fn the_key_of_a_name_is_stable() {
        assert_eq!(name_key("Dr. Müller, Jürgen"), "jurgen muller");
    }
}
