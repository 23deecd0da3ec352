//! The variables of the process: the file `.env`, then the environment, which wins.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::settings::{RETIRED, settings};
use super::{BadSetting, SECRET_PREFIX};

/// All variables that concern the service. The file is read into a map and not into the environment, because changing
/// the environment of a running process is not safe when other threads read it.
pub(super) fn variables() -> Result<BTreeMap<String, String>, BadSetting> {
    let from_file = match env::current_dir().ok().and_then(|directory| find_file(&directory)) {
        Some(file) => parse(&read(&file)?)?,
        None => BTreeMap::new(),
    };
    merge(from_file, env::vars_os())
}

/// `.env` in the working directory, or the nearest one above it. Also one that is out of reach just now: with the defaults in its place,
/// the service would serve a new, empty database.
fn find_file(directory: &Path) -> Option<PathBuf> {
    let is_none = |error: io::Error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied);
    directory
        .ancestors()
        .map(|directory| directory.join(".env"))
        .find(|file| !file.symlink_metadata().is_err_and(is_none))
}

/// The text of the file. A program that writes it anew empties it first, and a start in that moment must not go on with the defaults.
fn read(file: &Path) -> Result<String, BadSetting> {
    let text = fs::read_to_string(file).map_err(|error| unusable(&dotenvy::Error::Io(error)))?;
    if text.is_empty() {
        return Err(BadSetting::DotEnv { problem: "is empty (remove it, or write a comment into it)".to_owned() });
    }
    Ok(text)
}

/// The variables of the file, and over them those of the environment.
fn merge(
    mut variables: BTreeMap<String, String>,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> Result<BTreeMap<String, String>, BadSetting> {
    for (name, value) in environment {
        let Some(name) = name.to_str().filter(|name| concerns_the_service(name)) else { continue };
        let value = value.into_string().map_err(|_| BadSetting::NotText { name: name.to_owned() })?;
        variables.insert(name.to_owned(), value);
    }
    Ok(variables)
}

fn concerns_the_service(name: &str) -> bool {
    name.starts_with("ORDERS_") || matches!(name, "PGOPTIONS" | "PGHOST") || settings().any(|(known, _)| known == name)
}

/// Stands for a `$` while the file is parsed. No text has this letter.
const DOLLAR: char = '\u{f8ff}';

/// Reads the variables of a file. A `$` in a value is a `$`: the parser would put the value of a variable there, mostly none, and a
/// password would silently be another one.
fn parse(text: &str) -> Result<BTreeMap<String, String>, BadSetting> {
    let mut is_escaped = false;
    let hide = |letter| {
        let hidden = if letter == '$' && !is_escaped { DOLLAR } else { letter };
        is_escaped = letter == '\\' && !is_escaped;
        hidden
    };
    // Editors of Windows begin a file with this mark.
    let text: String = text.trim_start_matches('\u{feff}').chars().map(hide).collect();
    let lines = dotenvy::from_read_iter(text.as_bytes());
    let lines = lines.map(|line| line.map(|(name, value)| (name, value.replace(DOLLAR, "$"))));
    lines.collect::<Result<_, _>>().map_err(|error| unusable(&error))
}

/// The errors of the parser hold the line, which may hold a secret or the second line of one. So no more of it is said
/// than a name that is known to be a name.
fn unusable(error: &dotenvy::Error) -> BadSetting {
    let problem = match error {
        dotenvy::Error::Io(error) => format!("cannot be read ({})", error.kind()),
        dotenvy::Error::LineParse(line, _) => match line.split_once('=') {
            Some((name, _)) if concerns_the_service(name.trim()) => {
                format!("has a bad value for {}", name.trim().escape_debug())
            }
            _ => "has a line that is not NAME=value".to_owned(),
        },
        _ => "cannot be understood".to_owned(),
    };
    BadSetting::DotEnv { problem }
}

/// Refuses a variable that begins with `ORDERS_` and is neither a setting nor a secret: most likely a typing error, and
/// the operator believes that it has an effect.
///
/// # Errors
/// The first unknown name, with the nearest one that is known.
pub fn refuse_unknown<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), BadSetting> {
    for name in names.filter(|name| name.starts_with("ORDERS_") && !name.starts_with(SECRET_PREFIX)) {
        if !RETIRED.contains(&name) && !settings().any(|(known, _)| known == name) {
            return Err(BadSetting::Unknown { name: name.escape_debug().to_string(), nearest: nearest(name) });
        }
    }
    Ok(())
}

fn nearest(name: &str) -> &'static str {
    let distance = |known: &&str| strsim::damerau_levenshtein(known, name);
    settings().map(|(known, _)| known).min_by_key(distance).expect("there are settings")
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;

    use super::{BadSetting, find_file, merge, parse, read};

    fn refusal(file: &str) -> String {
        let bad = parse(file).expect_err("this file is not allowed");
        bad.to_string()
    }

    #[test]
    fn the_environment_wins_over_the_file_and_what_concerns_others_is_left_out() {
        let file = "# a comment\nexport ORDERS_BIND='127.0.0.1:1'\nORDERS_SECRET_A=\"a b\"\n";
        let file = parse(file).expect("the file is good");
        let environment = [("ORDERS_BIND", "127.0.0.1:2"), ("RUST_LOG", "warn"), ("PATH", "/bin")];
        let environment = environment.map(|(name, value)| (OsString::from(name), OsString::from(value)));
        let variables = merge(file, environment.into_iter()).expect("all is text");
        let found: Vec<_> = variables.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(found, [("ORDERS_BIND", "127.0.0.1:2"), ("ORDERS_SECRET_A", "a b"), ("RUST_LOG", "warn")]);
    }

    #[test]
    fn a_link_whose_file_is_away_is_not_taken_for_no_settings() {
        let home = tempfile::tempdir().unwrap();
        let link = home.path().join(".env");
        std::os::unix::fs::symlink("not-mounted-yet", &link).unwrap();
        assert_eq!(find_file(home.path()), Some(link));
        let broken = home.path().join("loop");
        std::os::unix::fs::symlink("loop", &broken).unwrap();
        assert_eq!(find_file(&broken), Some(broken.join(".env")), "an error does not say that there is none");
    }

    #[test]
    fn a_file_that_is_being_written_is_not_taken_for_no_settings() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(read(file.path()).unwrap_err().to_string().starts_with(".env is empty"));
        std::fs::write(&file, "# all are the defaults\n").unwrap();
        assert!(parse(&read(file.path()).unwrap()).unwrap().is_empty());
    }

    #[test]
    fn a_dollar_is_a_dollar() {
        for (written, meant) in [
            ("abc$def", "abc$def"),
            ("$PATH", "$PATH"),
            ("${PATH}", "${PATH}"),
            ("\"abc$def\"", "abc$def"),
            ("'abc$def'", "abc$def"),
            (r"abc\$def", "abc$def"),
            (r"'abc\$def'", r"abc\$def"),
            (r"abc\\$def", r"abc\$def"),
            ("a$ # it's ours", "a$"),
        ] {
            let read = parse(&format!("\u{feff}ORDERS_SECRET_A={written}\n"));
            assert_eq!(read, Ok([("ORDERS_SECRET_A".to_owned(), meant.to_owned())].into()), "{written}");
        }
    }

    #[test]
    fn a_bad_line_is_told_without_what_may_be_a_secret() {
        let line = refusal("ORDERS_SECRET_A='s3cret\n");
        assert!(line.contains("ORDERS_SECRET_A") && !line.contains("s3cret") && !line.contains('\n'), "{line}");
        let line = refusal("ORDERS_SECRET_A=begin\ns3cret half= \"x\n");
        assert!(line.starts_with(".env has a line that is not NAME=value: ") && !line.contains("s3cret"), "{line}");
    }

    #[test]
    fn bytes_that_are_no_text_are_refused_where_they_concern_the_service() {
        let bytes = || OsString::from_vec(vec![0xff]);
        let refused = merge([].into(), [("ORDERS_BIND".into(), bytes())].into_iter());
        assert_eq!(refused, Err(BadSetting::NotText { name: "ORDERS_BIND".to_owned() }));
        assert_eq!(merge([].into(), [("PATH".into(), bytes()), (bytes(), bytes())].into_iter()), Ok([].into()));
    }
}
