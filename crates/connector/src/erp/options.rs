//! The options of a kind of ERP: one struct that derives [`clap::Args`] and serde. `erp set` asks for them, and the connection
//! keeps them as a JSON object.

use std::collections::BTreeMap;
use std::str::FromStr;

use clap::{ArgMatches, Args};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Failure;

/// A struct of options.
pub trait GatewayOptions: Args + Serialize + DeserializeOwned {
    /// Says what is wrong where the types cannot tell.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// The options of a connection.
    fn read(kept: &str) -> Result<Self, Failure> {
        let options = serde_json::from_str(kept).map_err(|error| error.to_string());
        let checked = options.and_then(|options: Self| options.check().map(|()| options));
        checked.map_err(|text| Failure::Misconfigured(format!("the options of the connection: {text}")))
    }

    /// What was said on the command line, as the connection keeps it.
    fn write(given: &ArgMatches) -> Result<String, Failure> {
        let options = Self::from_arg_matches(given).map_err(|error| Failure::Misconfigured(error.to_string()))?;
        options.check().map_err(Failure::Misconfigured)?;
        Ok(serde_json::to_string(&options).expect("options are texts and numbers, which always have a JSON form"))
    }
}

/// A name and the id of what it stands for in the ERP, such as `--tax 19=1`; an option that may be repeated. In JSON all of them
/// are one object: `#[serde(with = "Named")]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named(pub String, pub u32);

impl FromStr for Named {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Named, &'static str> {
        let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
        let pair = pair.and_then(|(name, id)| Some(Named(name.to_owned(), id.parse().ok()?)));
        pair.ok_or("write it as NAME=ID, such as 19=1")
    }
}

impl Named {
    pub fn serialize<S: Serializer>(all: &[Named], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(all.iter().map(|Named(name, id)| (name, id)))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Named>, D::Error> {
        let all = BTreeMap::deserialize(deserializer)?;
        Ok(all.into_iter().map(|(name, id)| Named(name, id)).collect())
    }
}
