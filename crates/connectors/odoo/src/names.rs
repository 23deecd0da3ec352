//! The journals, taxes and accounts that options refer to, with their codes and names.

use connector::Failure;
use connector::erp::names::{NamedRecord, RecordKind};
use connector::erp::value;
use model::json::Json;
use serde_json::json;

use crate::api::Api;
use crate::master_data::catalogue::Catalogue;

/// The company's active records of a kind.
pub(crate) async fn read(api: &Api, kind: RecordKind) -> Result<Vec<NamedRecord>, Failure> {
    let (model, type_field, usual_types): (_, _, &[&str]) = match kind {
        RecordKind::Journal => ("account.journal", "type", &["bank", "cash", "credit"]),
        RecordKind::Account => (
            "account.account",
            "account_type",
            &["income", "income_other"],
        ),
        RecordKind::Tax => return taxes(api).await,
    };

    let record = |row: &Json| {
        Some(NamedRecord {
            id: value::id(row, &["id"])?,
            code: row.text("code").map(str::to_owned),
            name: row.text("name")?.to_owned(),
            is_of_usual_type: usual_types.contains(&row.text(type_field)?),
        })
    };
    let rows = api
        .search(model, json!([]), &["code", "name", type_field])
        .await?;
    Ok(rows.iter().filter_map(record).collect())
}

async fn taxes(api: &Api) -> Result<Vec<NamedRecord>, Failure> {
    let taxes = Catalogue::fetch(api).await?.taxes.into_iter();
    let records = taxes.map(|tax| NamedRecord {
        id: tax.id,
        code: None,
        name: tax.name,
        is_of_usual_type: true,
    });
    Ok(records.collect())
}
