//! Finds our records by their external ids.
//!
//! Odoo answers the question for an external id from a cache in each of its processes. An import writes there before it commits, and a
//! rollback does not undo that. So the cache can name a record that was never made. After a crash of PostgreSQL that id can even go to the
//! next customer's sale. Only "no such external id" is never cached. The other way, from a record to its external id, always reads the
//! database, and that decides here.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::{Value, json};

use super::api::{Cached, Said};
use super::external_id::{ExternalId, MODULE};
use super::{SALE, Session};

/// What a look-up came to.
#[derive(Clone, Copy)]
pub(super) enum Found {
    Record(i64),
    Nothing,
    /// Odoo knows the name and shows no record: a request still writes it, it was rolled back, or the user of the key may not read it.
    Hidden,
}

impl Found {
    /// The id, for a caller that imports what is not shown. An import makes no second record.
    pub(super) fn shown(self) -> Option<i64> {
        match self {
            Found::Record(id) => Some(id),
            Found::Nothing | Found::Hidden => None,
        }
    }
}

impl Session<'_> {
    /// Looks for the record of an external id. `likely` is a domain that holds it; that is asked where the cache is wrong, because another
    /// process of Odoo's may have made the record since.
    pub(super) async fn look_up(&self, model: &str, name: &ExternalId, likely: Value) -> Result<Found, Failure> {
        let own = async |ids: &[i64]| {
            let names = self.names_of(model, ids).await?;
            Ok::<_, Failure>(ids.iter().copied().find(|id| is_named(&names, *id, name)))
        };
        match self.api.cached((MODULE, name.name())).await? {
            Cached::Nothing => return Ok(Found::Nothing),
            Cached::Id(id) if own(&[id]).await?.is_some() => return Ok(Found::Record(id)),
            Cached::Id(_) | Cached::OnlyTheName => {}
        }
        let rows = self.api.search(model, likely, &["id"]).await?;
        Ok(own(&ids(&rows)).await?.map_or(Found::Hidden, Found::Record))
    }

    /// The external ids of records, by their ids.
    pub(super) async fn names_of(&self, model: &str, ids: &[i64]) -> Result<Json, Failure> {
        if ids.is_empty() {
            return Ok(Json::object([]));
        }
        match self.api.ask((model, "get_external_id"), &json!({"ids": ids})).await? {
            Said::Done(names @ Json::Object(_)) => Ok(names),
            Said::Done(_) => Err(Failure::NotDelivered("the ERP did not answer with external ids".to_owned())),
            Said::Refused(text) => Err(Failure::Unreachable(format!("the ERP does not tell external ids: {text}"))),
        }
    }

    pub(super) fn external_id(&self, reference: &str) -> ExternalId {
        ExternalId::of(&[self.tenant, "order", reference])
    }

    pub(super) async fn look_up_sale(&self, reference: &str) -> Result<Found, Failure> {
        let found = self.look_up(SALE, &self.external_id(reference), json!([["origin", "=", reference]])).await?;
        if matches!(found, Found::Hidden) {
            self.check_sees_all_sales().await?;
        }
        Ok(found)
    }

    /// The id of the sales order that a message is about. `None` only where Odoo surely has none: a cancel ends with that.
    pub(super) async fn id_of(&self, reference: &str) -> Result<Option<i64>, Failure> {
        match self.look_up_sale(reference).await? {
            Found::Hidden => Err(Failure::NotDelivered(
                "the ERP does not show the sale; give the user of the key that sale's company, or restart Odoo if its \
                 database has lost it"
                    .to_owned(),
            )),
            found => Ok(found.shown()),
        }
    }

    /// The sales order of a reference, as far as Odoo shows it now.
    pub(super) async fn find(&self, reference: &str, fields: &[&str]) -> Result<Option<Json>, Failure> {
        match self.id_of(reference).await? {
            Some(id) => self.api.read(SALE, id, fields).await,
            None => Ok(None),
        }
    }
}

pub(super) fn ids(rows: &[Json]) -> Vec<i64> {
    rows.iter().filter_map(|row| value::id(row, &["id"])).collect()
}

/// Whether a record has this external id, by the answer of [`Session::names_of`].
pub(super) fn is_named(names: &Json, id: i64, name: &ExternalId) -> bool {
    names.text(&id.to_string()) == Some(&name.to_string())
}
