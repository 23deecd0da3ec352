//! `order-service erp change`: changes some options of a connection, and keeps the others.
//!
//! The command edits the list of options that `erp show` prints, and hands the result to the parser
//! of `erp set`. So it accepts exactly what `erp set` accepts, whichever options a connector has.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use connector::erp::typed;

use super::given::{self, GivenOption};
use super::names::{Names, accepting_names};
use super::options::{ALLOW_PRIVATE, URL, WEB_SHOP, all_options, overview};
use crate::cli::CliError;

const REMOVE: &str = "remove";

/// What an operator wants to change.
pub(super) struct Changes {
    /// Each is `NAME` or `NAME=KEY`.
    removed: Vec<String>,
    added: Vec<GivenOption>,
}

impl Args for Changes {
    fn augment_args(command: Command) -> Command {
        let remove = Arg::new(REMOVE)
            .long(REMOVE)
            .value_name("NAME[=KEY]")
            .action(ArgAction::Append)
            .help(
                "Remove an option, such as time-zone, or one value of a repeatable option, such \
                 as tax=19. Can be repeated",
            );

        let options = all_options()
            .into_iter()
            .map(|(option, _)| accepting_names(on_its_own(&option)).hide(true));
        command.arg(remove).args(options).after_help(overview())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// An option of `erp set` that is not required, needs no other option, and has no default.
fn on_its_own(option: &Arg) -> Arg {
    let alone = Arg::new(option.get_id().clone())
        .long(option.get_long().unwrap_or_default().to_owned())
        .action(option.get_action().clone());
    if !option.get_action().takes_values() {
        return alone;
    }

    alone
        .value_names(option.get_value_names().unwrap_or_default().to_vec())
        .value_delimiter(option.get_value_delimiter())
        .value_parser(option.get_value_parser().clone())
}

impl FromArgMatches for Changes {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Changes, Error> {
        let added = given::typed(matches)?;

        let removed = matches.get_many::<String>(REMOVE).into_iter().flatten();
        Ok(Changes {
            removed: removed.cloned().collect(),
            added,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Changes::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Changes {
    /// Changes that remove nothing.
    pub(super) fn adding(added: Vec<GivenOption>) -> Changes {
        let removed = Vec::new();
        Changes { removed, added }
    }

    /// These changes in the stored form. `--remove` also accepts a value as `erp show` prints it.
    pub(super) fn with_ids(
        &self,
        current: &[GivenOption],
        names: &Names,
    ) -> Result<Changes, CliError> {
        let text = |option: &GivenOption| {
            format!(
                "{}={}",
                option.name,
                option.value.as_deref().unwrap_or_default()
            )
        };
        let shown = names.to_labels(current);
        let stored = |removed: &String| {
            let place = shown.iter().position(|option| text(option) == *removed);
            place.map_or_else(|| removed.clone(), |place| text(&current[place]))
        };

        Ok(Changes {
            removed: self.removed.iter().map(stored).collect(),
            added: names.to_ids(&self.added)?,
        })
    }

    /// The options that result from these changes. Removals come first, so `--remove warehouse
    /// --warehouse 2` leaves only that warehouse.
    pub(super) fn apply(&self, current: &[GivenOption]) -> Result<Vec<GivenOption>, CliError> {
        if self.removed.is_empty() && self.added.is_empty() {
            return Err("specify an option to change or to --remove; see --help".into());
        }

        let is_other_web_shop = |new: &GivenOption| new.name == WEB_SHOP && !current.contains(new);
        if current.iter().any(|old| old.name == WEB_SHOP)
            && self.added.iter().any(is_other_web_shop)
        {
            return Err(
                "nothing was changed, because Tryton recognises an order only within its web shop, \
                 so another --web-shop could duplicate orders; if none has been sent yet, use 'erp \
                 set --discard'"
                    .into(),
            );
        }

        let mut options = current.to_vec();
        for removed in &self.removed {
            if !current.iter().any(|option| is_named_by(option, removed)) {
                return Err(format!(
                    "the connection has no {removed} to remove; 'erp show' lists its options"
                )
                .into());
            }
            options.retain(|option| !is_named_by(option, removed));
        }
        Ok(self.add_to(options, current))
    }

    /// Adds the new options to those of the `current` ones that are left.
    pub(super) fn add_to(
        &self,
        mut options: Vec<GivenOption>,
        current: &[GivenOption],
    ) -> Vec<GivenOption> {
        // The permission to reach a private address was given for the old URL.
        let is_new_url = |option: &GivenOption| option.name == URL && !current.contains(option);
        if self.added.iter().any(is_new_url) {
            options.retain(|option| option.name != ALLOW_PRIVATE);
        }

        let declared = all_options();
        options.retain(|old| !self.added.iter().any(|new| replaces(new, old, &declared)));
        options.extend(self.added.iter().cloned());
        options
    }
}

/// The options of the `current` connection that an `erp set` with these `typed` options would lose.
/// `wanted` are those of its result, which include the defaults.
pub(super) fn dropped<'a>(
    current: &'a [GivenOption],
    typed: &[GivenOption],
    wanted: &[GivenOption],
) -> Vec<&'a GivenOption> {
    let declared = all_options();
    let has_new_url = wanted
        .iter()
        .any(|new| new.name == URL && !current.contains(new));

    let is_kept = |old: &GivenOption| match old.name.as_str() {
        _ if wanted.contains(old) => true,
        ALLOW_PRIVATE => has_new_url,
        WEB_SHOP => false,
        _ => typed.iter().any(|new| replaces(new, old, &declared)),
    };
    current.iter().filter(|old| !is_kept(old)).collect()
}

/// Whether `--remove` means this option. `tax`, `tax=19` and `tax=19=14` all mean `--tax 19=14`.
fn is_named_by(option: &GivenOption, removed: &str) -> bool {
    let Some((name, part)) = removed.split_once('=') else {
        return option.name == removed;
    };

    let has_key = key(option) == Some(typed::key(name, part));
    option.name == name && (has_key || option.value.as_deref() == Some(part))
}

/// Whether a new option takes the place of an old one.
///
/// `--tax 19=15` replaces `--tax 19=14`, and leaves `--tax 7=13` alone. `--warehouse 2` leaves
/// `--warehouse 1` alone. An option that cannot be repeated replaces its old value.
fn replaces(new: &GivenOption, old: &GivenOption, declared: &[(Arg, Vec<&str>)]) -> bool {
    if new.name != old.name {
        return false;
    }
    let mut options = declared.iter().map(|(option, _)| option);
    let Some(declared) = options.find(|option| option.get_long() == Some(&new.name)) else {
        return false;
    };
    if !matches!(declared.get_action(), ArgAction::Append) {
        return true;
    }

    let value_names = declared.get_value_names().unwrap_or_default();
    let has_keys = value_names.iter().any(|name| name.as_str().contains('='));
    if has_keys {
        return key(new) == key(old);
    }

    new.value == old.value
}

/// The `19` of `--tax 19=14`. A general `--shipping-sku SHIPPING` has none.
fn key(option: &GivenOption) -> Option<String> {
    let (key, _) = option.value.as_deref()?.split_once('=')?;
    Some(typed::key(&option.name, key))
}
