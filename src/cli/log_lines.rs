//! How a line of the log is written: as text for people, or as a JSON object for machines.
//!
//! The parts of the program log one way. What a line says as `name=value` is told apart here, so that a machine finds it by its
//! name: `{"time":…,"level":"INFO","target":"order_service::access","trace_id":"…","tenant":"acme",…}`.

use std::io::{self, Write};
use std::sync::mpsc;

use env_logger::{Builder, Target};
use log::{Log, Metadata, Record};
use order_service::config::{Config, LogFormat};
use serde_json::{Map, Value};

/// Begins to log as the settings say. Flush the logger before the process ends.
pub(crate) fn begin(config: &Config) {
    let (mut builder, backlog) = (Builder::new(), Backlog::before(io::stderr()));
    builder.parse_filters(&config.log_filter).target(Target::Pipe(Box::new(backlog.clone())));
    if config.log_format == LogFormat::Json {
        builder.format(|buffer, record| {
            let time = buffer.timestamp_millis().to_string();
            let (level, target) = (record.level().as_str(), record.target());
            let mut line = Map::new();
            for (name, value) in [("time", time.as_str()), ("level", level), ("target", target)] {
                line.insert(name.to_owned(), value.into());
            }
            line.extend(members(&record.args().to_string()));
            writeln!(buffer, "{}", Value::Object(line))
        });
    }
    let logger = builder.build();
    log::set_max_level(logger.filter());
    log::set_boxed_logger(Box::new(Bounded(logger, backlog))).expect("a process begins to log once");
}

/// The most lines that wait for the reader of the log. Then the work waits, too: no line is dropped.
const BACKLOG: usize = 16_000;

/// The lines that a thread of its own has not written yet. A reader that stands still must not keep a relay from recording an answer.
#[derive(Clone)]
struct Backlog(mpsc::SyncSender<Entry>);

enum Entry {
    Line(Vec<u8>),
    /// Dropped when all before it is written.
    Mark(mpsc::Sender<()>),
}

impl Backlog {
    fn before(mut reader: impl Write + Send + 'static) -> Backlog {
        let (backlog, entries) = mpsc::sync_channel(BACKLOG);
        std::thread::spawn(move || {
            for entry in entries {
                match entry {
                    // Nobody is left to hear that the reader has gone.
                    Entry::Line(line) => drop(reader.write_all(&line)),
                    Entry::Mark(mark) => drop(mark),
                }
            }
        });
        Backlog(backlog)
    }

    fn wait_until_written(&self) {
        let (mark, passed) = mpsc::channel();
        drop(self.0.send(Entry::Mark(mark)));
        let _ = passed.recv();
    }
}

impl Write for Backlog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.send(Entry::Line(line.to_vec())).map(|()| line.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// `env_logger` calls this after each line.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The most bytes of what a line says. The words of an ERP or a shop stand in some, and must not fill the disk.
const MAX_LINE: usize = 4096;

/// Cuts long lines for another logger.
struct Bounded<L>(L, Backlog);

impl<L: Log> Log for Bounded<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }
        let mut text = record.args().to_string();
        if text.len() > MAX_LINE {
            text.replace_range(text.floor_char_boundary(MAX_LINE).., "…");
        }
        self.0.log(&Record::builder().metadata(record.metadata().clone()).args(format_args!("{text}")).build());
    }

    fn flush(&self) {
        self.1.wait_until_written();
    }
}

/// The members that are numbers.
const NUMBERS: [&str; 3] = ["status", "ms", "attempt"];

/// What a message says: each `name=value` of one that has nothing else, or the whole of it as `message`.
fn members(message: &str) -> Map<String, Value> {
    pairs(message).unwrap_or_else(|| Map::from_iter([("message".to_owned(), message.into())]))
}

fn pairs(message: &str) -> Option<Map<String, Value>> {
    let mut found = Map::new();
    let mut rest = message;
    while !rest.is_empty() {
        let (name, value) = rest.split_once('=')?;
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        let (value, after) = if let Some(quoted) = value.strip_prefix('"') {
            let end = end_of_quoted(quoted)?;
            (unescaped(&quoted[..end])?, &quoted[end + 1..])
        } else {
            let end = value.find(' ').unwrap_or(value.len());
            (value[..end].to_owned(), &value[end..])
        };
        let number = NUMBERS.contains(&name).then(|| value.parse().ok().map(Value::Number)).flatten();
        found.insert(is_name.then(|| name.to_owned())?, number.unwrap_or(Value::String(value)));
        rest = if after.is_empty() { after } else { after.strip_prefix(' ')? };
    }
    Some(found)
}

/// Where the closing quote is.
fn end_of_quoted(text: &str) -> Option<usize> {
    let mut escaped = false;
    text.find(|letter| {
        let ends = letter == '"' && !escaped;
        escaped = letter == '\\' && !escaped;
        ends
    })
}

/// The text behind Rust's way to quote it, `{:?}`.
fn unescaped(text: &str) -> Option<String> {
    let mut plain = String::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        plain.push(match letter {
            '\\' => match letters.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                '0' => '\0',
                'u' => {
                    let code: String = letters.by_ref().skip(1).take_while(|letter| *letter != '}').collect();
                    char::from_u32(u32::from_str_radix(&code, 16).ok()?)?
                }
                itself => itself,
            },
            itself => itself,
        });
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use log::{LevelFilter, Log, Record};
    use serde_json::{Value, json};

    use super::{Backlog, Bounded, members};

    /// Logs these lines while nobody reads, and then reads them.
    fn logged(lines: &[String]) -> String {
        let (mut written, pipe) = std::io::pipe().unwrap();
        let backlog = Backlog::before(pipe);
        let target = env_logger::Target::Pipe(Box::new(backlog.clone()));
        let logger =
            Bounded(env_logger::Builder::new().filter_level(LevelFilter::Info).target(target).build(), backlog);
        for line in lines {
            logger.log(&Record::builder().args(format_args!("{line}")).build());
        }
        drop(logger);
        let mut text = String::new();
        written.read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn a_line_of_the_log_has_a_size() {
        let line = logged(&[format!("a{}", "ľ".repeat(5_000))]);
        assert!(line.len() < 4_200 && line.ends_with("ľ…\n"), "{line}");
    }

    #[test]
    fn a_reader_that_stands_still_holds_up_no_work_and_misses_no_line() {
        assert_eq!(logged(&vec!["a".repeat(200); 10_000]).lines().count(), 10_000);
    }

    #[test]
    fn pairs_become_members_and_any_other_text_is_a_message() {
        let quoted = format!("tenant={:?} ms=3.1 client=web", "a \"b\\\" status=1\n\u{202e}\u{0}");
        for (message, expected) in [
            (
                "trace_id=00000000000000000000000000000001 status=201 ms=0.4 outcome=-",
                json!({"trace_id": "00000000000000000000000000000001", "status": 201, "ms": 0.4, "outcome": "-"}),
            ),
            (&quoted, json!({"tenant": "a \"b\\\" status=1\n\u{202e}\u{0}", "ms": 3.1, "client": "web"})),
            ("stopped", json!({"message": "stopped"})),
            ("the relay cannot lease: a=b", json!({"message": "the relay cannot lease: a=b"})),
            ("a=\"never closed", json!({"message": "a=\"never closed"})),
            ("a=1 and more", json!({"message": "a=1 and more"})),
        ] {
            assert_eq!(Value::Object(members(message)), expected, "{message}");
        }
    }
}
