//! Finding our records by external id.
//!
//! Odoo resolves external ids from a per-process cache. An import fills it before committing, and a
//! rollback does not clear it, so it can name a record that was never created. After a PostgreSQL
//! crash, that id can even belong to another customer's sale. Only "not found" is never cached.
//!
//! The reverse lookup, from record to external id, always reads the database and is authoritative.

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use serde_json::{Value, json};

use super::api::{Cached, Reply};
use super::external_id::{ExternalId, MODULE};
use super::{SALE, Session, sale};

/// The fields that tell a sale from another one that has got its id after a crash.
const IDENTITY: [&str; 3] = ["id", "origin", "create_date"];

/// The result of a lookup.
#[derive(Clone, Copy)]
pub(super) enum Found {
    Record(i64),
    Nothing,
    /// The external id is known but no record is visible: it is uncommitted, rolled back, or not
    /// readable by the API user.
    Hidden,
}

impl Found {
    /// Treats a hidden record as absent. That is safe before an import, which is idempotent.
    pub(super) fn visible(self) -> Option<i64> {
        match self {
            Found::Record(id) => Some(id),
            Found::Nothing | Found::Hidden => None,
        }
    }
}

impl Session<'_> {
    /// Looks up an external id. If the cache is wrong, searches the domain `likely`, because
    /// another Odoo process may have created the record since.
    pub(super) async fn lookup(
        &self,
        model: &str,
        name: &ExternalId,
        likely: Value,
    ) -> Result<Found, Failure> {
        let own = async |ids: &[i64]| {
            let names = self.names_of(model, ids).await?;
            Ok::<_, Failure>(ids.iter().copied().find(|id| is_named(&names, *id, name)))
        };
        match self.api.cached(MODULE, name.name()).await? {
            Cached::Nothing => return Ok(Found::Nothing),
            Cached::Id(id) if own(&[id]).await?.is_some() => return Ok(Found::Record(id)),
            Cached::Id(_) | Cached::Hidden => {}
        }
        let rows = self.api.search(model, likely, &["id"]).await?;
        Ok(own(&ids(&rows)).await?.map_or(Found::Hidden, Found::Record))
    }

    /// The external ids of records, keyed by record id.
    pub(super) async fn names_of(&self, model: &str, ids: &[i64]) -> Result<Json, Failure> {
        if ids.is_empty() {
            return Ok(Json::object([]));
        }
        match self
            .api
            .call_read_only(model, "get_external_id", &json!({"ids": ids}))
            .await?
        {
            Reply::Done(names @ Json::Object(_)) => Ok(names),
            Reply::Done(_) => Err(Failure::NotDelivered(
                "the ERP's response has no external ids".to_owned(),
            )),
            Reply::Rejected(text) => Err(Failure::Unreachable(format!(
                "the ERP rejected the request for external ids: {text}"
            ))),
        }
    }

    pub(super) fn external_id(&self, reference: &str) -> ExternalId {
        ExternalId::of(&[self.tenant, "order", reference])
    }

    /// The external id of the sale's line for a `lineId`. By it the line is found even after its
    /// product was archived or renamed, or staff have rearranged the lines.
    pub(super) fn line_id(&self, reference: &str, line_id: &str) -> ExternalId {
        ExternalId::of(&[self.tenant, "line", reference, line_id])
    }

    pub(super) async fn lookup_sale(&self, reference: &str) -> Result<Found, Failure> {
        let found = self
            .lookup(
                SALE,
                &self.external_id(reference),
                json!([["origin", "=", reference]]),
            )
            .await?;
        if matches!(found, Found::Hidden) {
            self.check_sees_all_sales().await?;
        }
        Ok(found)
    }

    /// The id of a message's sales order. `None` only if it certainly does not exist, because that
    /// completes a cancellation.
    pub(super) async fn id_of(&self, reference: &str) -> Result<Option<i64>, Failure> {
        match self.lookup_sale(reference).await? {
            Found::Hidden => Err(Failure::NotDelivered(
                "the sale is not visible in the ERP; give the API user access to the sale's company, or restart Odoo if its \
                 database has lost it"
                    .to_owned(),
            )),
            found => Ok(found.visible()),
        }
    }

    /// Reads the sale that an import has returned, and remembers it for [`Session::find`].
    pub(super) async fn read_imported(
        &self,
        reference: &str,
        reply: &Reply,
    ) -> Result<Option<Json>, Failure> {
        let Some(id) = reply.imported_id() else {
            return Ok(None);
        };
        let sale = self
            .api
            .read(SALE, id, &[sale::FIELDS, &IDENTITY].concat())
            .await?;
        let Some(sale) = sale.filter(|sale| sale.text("origin") == Some(reference)) else {
            return Ok(None);
        };
        self.api
            .cache()
            .put(self.external_id(reference).to_string(), sale.clone());
        Ok(Some(sale))
    }

    /// Reads the sales order of a reference. One that was just imported needs no lookup, if its id
    /// still leads to the same record.
    pub(super) async fn find(
        &self,
        reference: &str,
        fields: &[&str],
    ) -> Result<Option<Json>, Failure> {
        if let Some(imported) = self
            .api
            .cache()
            .get(&self.external_id(reference).to_string())
            && let Some(id) = value::id(&imported, &["id"])
            && let Some(sale) = self
                .api
                .read(SALE, id, &[fields, &IDENTITY].concat())
                .await?
            && IDENTITY
                .iter()
                .all(|field| sale.get(field) == imported.get(field))
        {
            return Ok(Some(sale));
        }
        match self.id_of(reference).await? {
            Some(id) => self.api.read(SALE, id, fields).await,
            None => Ok(None),
        }
    }
}

pub(super) fn ids(rows: &[Json]) -> Vec<i64> {
    rows.iter()
        .filter_map(|row| value::id(row, &["id"]))
        .collect()
}

/// Whether a record has this external id, according to [`Session::names_of`].
pub(super) fn is_named(names: &Json, id: i64, name: &ExternalId) -> bool {
    names.text(&id.to_string()) == Some(&name.to_string())
}
