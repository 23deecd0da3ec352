//! The options of `erp set`. Each ERP connector declares its own; this module merges them.

use clap::builder::PossibleValuesParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use connector::erp::Driver;
use order_service::connections::connection::{Connection, Destination};
use order_service::connections::connectors::{driver, drivers};
use order_service::id::TenantId;

use super::given::{self, GivenOption};
use super::names::accepting_names;
use crate::cli::CliError;
use crate::cli::connection::reject_unsupported;

pub(super) const KIND: &str = "kind";
pub(super) const URL: &str = "url";
pub(super) const SECRET_ENV: &str = "secret-env";
pub(super) const ALLOW_PRIVATE: &str = "allow-private";
/// The option of Tryton that is part of every order's identity there.
pub(super) const WEB_SHOP: &str = "web-shop";

/// The parsed options, for any kind of ERP.
pub(super) struct ErpOptions(ArgMatches);

impl Args for ErpOptions {
    fn augment_args(command: Command) -> Command {
        ErpOptions::declare(command).mut_args(accepting_names)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl ErpOptions {
    /// Adds the options in the form in which they're stored.
    fn declare(command: Command) -> Command {
        let names = PossibleValuesParser::new(drivers().iter().map(|driver| driver.name()));
        let kind = Arg::new(KIND)
            .long(KIND)
            .value_name("KIND")
            .required(true)
            .value_parser(names)
            .help(
                "The kind of ERP. 'sandbox' is a built-in stand-in for trying out the service. \
                 'none' means that the tenant has no ERP. To stop sending for a while, use 'erp \
                 pause' instead",
            );

        // `explain_options` shows those of one kind.
        let options = all_options()
            .into_iter()
            .map(|(option, kinds)| required_only_for(option, kinds).hide(true));
        command.arg(kind).args(options).after_help(overview())
    }
}

/// Lets a required option be omitted for all other kinds of ERP.
fn required_only_for(option: Arg, kinds: Vec<&'static str>) -> Arg {
    if !option.is_required_set() {
        return option;
    }

    let help = option.get_help().cloned().unwrap_or_default();
    option
        .required(false)
        .required_if_eq_any(kinds.into_iter().map(|kind| (KIND, kind)))
        .help(format!("{help} [required]"))
}

/// The names of each kind's options, for a help that explains none of them.
pub(super) fn overview() -> String {
    let mut lines = vec![
        "Each kind has its own options. For details, run 'erp set --kind KIND --help'.".into(),
    ];

    for driver in drivers() {
        let names: Vec<String> = options_of(&*driver)
            .iter()
            .map(|option| format!("--{}", option.get_long().unwrap_or_default()))
            .collect();
        if names.is_empty() {
            continue;
        }

        lines.push(format!("\n  {}:", driver.name()));
        for some_names in names.chunks(5) {
            lines.push(format!("    {}", some_names.join("  ")));
        }
    }
    lines.join("\n")
}

/// Makes the help of `erp set` explain the options of one kind, in place of the overview.
pub(in crate::cli) fn explain_options(set: Command, kind: &str) -> Command {
    let Some(driver) = driver(kind) else {
        return set;
    };
    let own = options_of(&*driver);

    set.after_help(None::<&str>).mut_args(|option| {
        let is_same = |other: &Arg| other.get_id() == option.get_id();
        let Some(place) = own.iter().position(is_same) else {
            return option;
        };

        option
            .hide(false)
            .display_order(place)
            .help_heading(format!("Options for {kind}"))
    })
}

/// Each option with the kinds of ERP that have it. Kinds that share an option must agree on its
/// type.
pub(super) fn all_options() -> Vec<(Arg, Vec<&'static str>)> {
    let mut options: Vec<(Arg, Vec<&'static str>)> = Vec::new();
    for driver in drivers() {
        for option in options_of(&*driver) {
            match options
                .iter_mut()
                .find(|(known, _)| known.get_id() == option.get_id())
            {
                Some((_, kinds)) => kinds.push(driver.name()),
                None => options.push((option, vec![driver.name()])),
            }
        }
    }
    options
}

pub(super) fn options_of(driver: &dyn Driver) -> Vec<Arg> {
    let option = |name, value, help| {
        Arg::new(name)
            .long(name)
            .value_name(value)
            .required(true)
            .help(help)
    };
    let remote = [
        option(URL, "URL", "The ERP's URL"),
        option(
            SECRET_ENV,
            "NAME",
            "The environment variable that holds the secret. Its name must start with \
             ORDERS_SECRET_",
        ),
        Arg::new(ALLOW_PRIVATE)
            .long(ALLOW_PRIVATE)
            .action(ArgAction::SetTrue)
            .help("Allow a private or loopback address and plain HTTP for this ERP"),
    ];
    let own = driver.declare(Command::new(driver.name()));

    let mut options = Vec::new();
    if driver.is_remote() {
        options.extend(remote);
    }
    options.extend(own.get_arguments().cloned());
    options
}

impl FromArgMatches for ErpOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ErpOptions, Error> {
        Ok(ErpOptions(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0 = matches.clone();
        Ok(())
    }
}

impl ErpOptions {
    /// Parses arguments that have not come from the command line.
    pub(super) fn from_arguments(arguments: Vec<String>) -> Result<ErpOptions, CliError> {
        let command = ErpOptions::declare(Command::new("erp set").no_binary_name(true));

        let matches = command.try_get_matches_from(arguments).map_err(|error| {
            // The first paragraph is the cause. The usage that follows is of another command.
            let message = error.to_string();
            let cause = message.split("\n\n").next().unwrap_or_default();
            let words: Vec<&str> = cause
                .trim_start_matches("error:")
                .split_whitespace()
                .collect();
            words.join(" ")
        })?;
        Ok(ErpOptions(matches))
    }

    /// The kind and the options on the command line, each in the form in which it's stored.
    pub(super) fn typed(&self) -> Result<Vec<GivenOption>, Error> {
        let mut options = vec![GivenOption {
            name: KIND.to_owned(),
            value: self.0.get_one::<String>(KIND).cloned(),
        }];
        options.extend(given::typed(&self.0)?);
        Ok(options)
    }

    /// Builds the connection. Fails on options that its kind does not have.
    pub(super) fn connection(&self, tenant: &TenantId) -> Result<Connection, CliError> {
        let text = |name| self.0.get_one::<String>(name).cloned();
        let kind = text(KIND).unwrap_or_default();
        let unsupported = all_options().into_iter().filter(|(option, kinds)| {
            let source = self.0.value_source(option.get_id().as_str());
            source == Some(ValueSource::CommandLine) && !kinds.contains(&kind.as_str())
        });
        let unsupported =
            unsupported.filter_map(|(option, _)| option.get_long().map(str::to_owned));
        reject_unsupported(&kind, unsupported.collect())?;
        let options = driver(&kind)
            .ok_or("unknown kind of ERP")?
            .options(&self.0)?;
        let bare = Connection::new(tenant, Destination::Erp, &kind);
        Ok(Connection {
            url: text(URL),
            secret_name: text(SECRET_ENV),
            allow_private: self.0.get_flag(ALLOW_PRIVATE),
            options,
            ..bare
        })
    }
}
