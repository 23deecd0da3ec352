//! Translates between the codes and names in the options that people type and read, and the ids
//! that a connection stores.

use std::collections::BTreeMap;

use clap::builder::ValueParser;
use clap::{Arg, ArgAction};
use connector::erp::names::{self, NamedRecord, RecordKind};
use order_service::config::Config;
use order_service::id::TenantId;

use super::given::{self, GivenOption};
use super::options::{ALLOW_PRIVATE, all_options};
use crate::cli::{CliError, hint, printable, remote};

/// The options that refer to a record, each with what precedes that record in its value.
const OPTIONS: [(&str, char, RecordKind); 3] = [
    ("journal", '=', RecordKind::Journal),
    ("tax", '=', RecordKind::Tax),
    ("accept-revenue-account", ':', RecordKind::Account),
];

/// The most records that an error offers.
const MAX_OFFERED: usize = 15;

/// Lets an option that refers to a record accept any text. It's validated once it has its id.
pub(super) fn accepting_names(option: Arg) -> Arg {
    if OPTIONS
        .iter()
        .any(|(name, ..)| option.get_long() == Some(name))
    {
        return option.value_parser(ValueParser::string());
    }
    option
}

/// Whether an option's value has a journal, a tax or an account.
pub(super) fn refers_to_record(option: &GivenOption) -> bool {
    Reference::of(option).is_some()
}

/// The part of an option's value that refers to a record.
struct Reference<'a> {
    kind: RecordKind,
    /// What precedes it, such as `stripe=`.
    prefix: &'a str,
    record: &'a str,
}

impl Reference<'_> {
    fn of(option: &GivenOption) -> Option<Reference<'_>> {
        let (_, separator, kind) = OPTIONS.iter().find(|(name, ..)| *name == option.name)?;
        let value = option.value.as_deref()?;
        let (prefix, record) = value.split_at(value.find(*separator)? + 1);
        Some(Reference {
            kind: *kind,
            prefix,
            record: record.trim(),
        })
    }

    fn replaced(&self, option: &GivenOption, record: &str) -> GivenOption {
        GivenOption {
            name: option.name.clone(),
            value: Some(format!("{}{record}", self.prefix)),
        }
    }
}

/// The ERP's records of the kinds that some options refer to, or why they can't be read.
pub(super) struct Names(Result<BTreeMap<RecordKind, Vec<NamedRecord>>, String>);

impl Names {
    /// Asks the ERP that these options lead to, unless none of them refers to a record.
    pub(super) fn read(config: &Config, tenant: &TenantId, options: &[GivenOption]) -> Names {
        let records = read_records(config, tenant, options);
        Names(records.map_err(|error| printable(&error.to_string())))
    }

    /// The options as they're stored.
    pub(super) fn to_ids(&self, options: &[GivenOption]) -> Result<Vec<GivenOption>, CliError> {
        let to_id = |option: &GivenOption| {
            let Some(reference) = Reference::of(option) else {
                return Ok(option.clone());
            };
            match self.id_of(&reference) {
                Ok(id) => Ok(reference.replaced(option, &id)),
                Err(cause) => {
                    Err(format!("nothing was changed; {option}: {}", printable(&cause)).into())
                }
            }
        };
        options.iter().map(to_id).collect()
    }

    /// Stored options as they're shown. One keeps its id if the ERP doesn't list its record.
    pub(super) fn to_labels(&self, options: &[GivenOption]) -> Vec<GivenOption> {
        let with_label = |option: &GivenOption| {
            let reference = Reference::of(option)?;
            let records = self.0.as_ref().ok()?.get(&reference.kind)?;
            let id: i64 = reference.record.parse().ok()?;
            let label = names::label(records, records.iter().find(|record| record.id == id)?)?;
            Some(reference.replaced(option, &label))
        };

        let shown = options
            .iter()
            .map(|option| with_label(option).unwrap_or_else(|| option.clone()));
        shown.collect()
    }

    fn id_of(&self, reference: &Reference<'_>) -> Result<String, String> {
        let Reference {
            kind,
            record: typed,
            ..
        } = *reference;
        let noun = kind.noun();
        let records = self
            .0
            .as_ref()
            .map(|all| all.get(&kind).map_or_default(Vec::as_slice));
        let found = names::called(records.unwrap_or_default(), typed);

        match (&found[..], records) {
            ([only], _) => Ok(only.id.to_string()),
            ([_, _, ..], _) => {
                let described = found
                    .iter()
                    .map(|one| format!("'{}' (ID {})", one.name, one.id));
                let described = Vec::from_iter(described).join(" or ");
                Err(format!(
                    "this could be {described}; give what only one of them has"
                ))
            }
            // 'erp check' reports a wrong journal or tax. A number for an account looks like a code.
            _ if typed.parse::<u32>().is_ok() => {
                if kind == RecordKind::Account {
                    hint(format!(
                        "warning: found no account {typed} in the ERP, so it counts as an ID"
                    ));
                }
                Ok(typed.to_owned())
            }
            (_, Err(error)) => Err(format!("could not look up the {noun}: {error}")),
            (_, Ok([])) => Err(format!("this ERP needs the ID of the {noun}")),
            (_, Ok(records)) => Err(format!(
                "the ERP has no {noun} with this code or name; it has {}",
                offer(records)
            )),
        }
    }
}

fn read_records(
    config: &Config,
    tenant: &TenantId,
    options: &[GivenOption],
) -> Result<BTreeMap<RecordKind, Vec<NamedRecord>>, CliError> {
    let references = options.iter().filter_map(Reference::of);
    let mut records: BTreeMap<_, _> = references.map(|one| (one.kind, Vec::new())).collect();
    if records.is_empty() {
        return Ok(records);
    }

    let gateway = remote::gateway(config, &given::connection(tenant, &for_access(options))?)?;
    actix_web::rt::System::new().block_on(async {
        for (kind, found) in &mut records {
            *found = gateway.named_records(*kind).await?;
        }
        Ok(records)
    })
}

/// The options that it takes to reach the ERP. Lists still have names in them, and some flags are
/// valid only with a list.
fn for_access(options: &[GivenOption]) -> Vec<GivenOption> {
    let declared = all_options();
    let is_list_or_flag = |option: &GivenOption| {
        declared.iter().any(|(known, _)| {
            known.get_long() == Some(&option.name) && !matches!(known.get_action(), ArgAction::Set)
        })
    };

    let mut options = options.to_vec();
    options.retain(|option| option.name == ALLOW_PRIVATE || !is_list_or_flag(option));
    options
}

/// Such as `BNK1 (Bank), CSH1 (Cash)`.
fn offer(records: &[NamedRecord]) -> String {
    let usual = records.iter().filter(|record| record.is_of_usual_type);
    let mut labels: Vec<String> = usual
        .map(|record| match &record.code {
            Some(code) => format!("{code} ({})", record.name),
            None => format!("'{}'", record.name),
        })
        .collect();

    if labels.len() > MAX_OFFERED {
        let more = labels.split_off(MAX_OFFERED).len();
        labels.push(format!("and {more} more"));
    }
    labels.join(", ")
}
