//! The addresses that a fiscal position is for, by Odoo's own criteria.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::{Value, json};

use crate::api::Api;
use crate::record::{id_list, linked_id};

/// An address, as far as it decides about the fiscal position.
#[derive(Clone, Debug, Default)]
pub(crate) struct Place {
    /// The code of its country.
    pub(crate) country: String,
    /// The id of its state.
    pub(crate) state: Option<i64>,
    pub(crate) postcode: Option<String>,
}

impl Place {
    pub(crate) fn in_country(country: &str) -> Place {
        Place {
            country: country.to_owned(),
            ..Place::default()
        }
    }

    /// Reads a contact that has the fields `country_code`, `state_id` and `zip`.
    pub(crate) fn of_contact(contact: &Json) -> Option<Place> {
        Some(Place {
            country: contact.text("country_code")?.to_owned(),
            state: linked_id(contact, "state_id"),
            postcode: contact.text("zip").map(str::to_owned),
        })
    }
}

/// The criteria of a fiscal position. A place has to meet each one that is set.
#[derive(Clone, Debug, Default)]
pub(super) struct Area {
    /// The code of its country.
    pub(super) country: Option<String>,
    /// The codes of the countries in its group.
    pub(super) group: Option<Vec<String>>,
    /// The ids of the states that this group leaves out.
    excluded_states: Vec<i64>,
    pub(super) states: Vec<i64>,
    /// The first and the last of its postcodes.
    pub(super) postcodes: Option<(String, String)>,
}

impl Area {
    /// The nested fields of a fiscal position that [`Area::read`] needs.
    pub(super) async fn fields(api: &Api) -> Result<Value, Failure> {
        let with_code = json!({"fields": {"code": {}}});
        let mut of_group = json!({"country_ids": with_code});
        if api.excludes_states().await? {
            of_group["exclude_state_ids"] = json!({});
        }

        Ok(json!({
            "country_id": with_code, "country_group_id": {"fields": of_group},
            "state_ids": {}, "zip_from": {}, "zip_to": {},
        }))
    }

    pub(super) fn read(position: &Json) -> Area {
        let code = |country: &Json| country.text("code").map(str::to_owned);
        let postcode = |field| position.text(field).map(str::to_owned);
        let group = linked_id(position, "country_group_id").and(position.get("country_group_id"));

        Area {
            country: position.get("country_id").and_then(code),
            group: group.map(|group| {
                let countries = value::records(group, "country_ids");
                countries.iter().filter_map(code).collect()
            }),
            excluded_states: group.map_or_default(|group| id_list(group, "exclude_state_ids")),
            states: id_list(position, "state_ids"),
            postcodes: postcode("zip_from").zip(postcode("zip_to")),
        }
    }

    pub(super) fn covers(&self, place: &Place) -> bool {
        let has_state = |states: &[i64]| place.state.is_some_and(|state| states.contains(&state));
        let is_in_group = |group: &Vec<String>| {
            group.contains(&place.country) && !has_state(&self.excluded_states)
        };
        // Odoo compares postcodes as text.
        let has_postcode = |(first, last): &(String, String)| {
            let postcode = place.postcode.as_ref();
            postcode.is_some_and(|postcode| (first..=last).contains(&postcode))
        };

        self.country
            .as_ref()
            .is_none_or(|country| *country == place.country)
            && self.group.as_ref().is_none_or(is_in_group)
            && (self.states.is_empty() || has_state(&self.states))
            && self.postcodes.as_ref().is_none_or(has_postcode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_has_to_meet_every_criterion_that_is_set() {
        let places = [
            ("FR", None, Some("75001")),
            ("FR", None, Some("97410")),
            ("ES", Some(7), None),
            ("ES", Some(8), None),
            ("CH", None, None),
        ];
        let [france, spain] =
            [(1, "FR"), (2, "ES")].map(|(id, code)| json!({"id": id, "code": code}));
        let group = json!({"id": 1, "country_ids": [france, spain], "exclude_state_ids": [8]});

        for (position, expected) in [
            (
                json!({"country_id": false, "country_group_id": false, "zip_from": false}),
                "+++++",
            ),
            (json!({"country_id": france}), "++---"),
            (
                json!({"country_id": france, "zip_from": "97400", "zip_to": "97499"}),
                "-+---",
            ),
            (json!({"country_id": spain, "state_ids": [8]}), "---+-"),
            (json!({"country_group_id": group}), "+++--"),
            (
                json!({"country_id": spain, "country_group_id": group}),
                "--+--",
            ),
            (
                json!({"country_group_id": {"id": 2, "country_ids": []}}),
                "-----",
            ),
        ] {
            let area = Area::read(&model::json::parse(position.to_string().as_bytes()).unwrap());
            let covered = places.map(|(country, state, postcode)| {
                let place = Place {
                    country: country.to_owned(),
                    state,
                    postcode: postcode.map(str::to_owned),
                };
                if area.covers(&place) { "+" } else { "-" }
            });
            assert_eq!(covered.concat(), expected, "{position}");
        }
    }
}
