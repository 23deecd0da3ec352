//! `/desk/statement/orders`: the orders behind one figure of a statement.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use askama::Template;
use books::statement::figures::Figure;
use books::statement::{Month, MonthReader, OrderSides};
use order_service::db::{Db, DbError};
use order_service::id::TenantId;
use order_service::problem::Problem;
use rust_decimal::Decimal;

use super::words::{self, Section};
use crate::layout::Layout;
use crate::request::{DeskContext, html};

/// Orders per page.
const LIMIT: usize = 100;

#[derive(Template)]
#[template(path = "statement/orders.html")]
struct Page {
    layout: Layout,
    query: Query,
    rows: Vec<Row>,
    /// The order after which the next page starts, if there is one.
    next: Option<String>,
}

#[derive(Clone)]
struct Query {
    month: Month,
    currency: String,
    /// The [title](words::title) of the figure.
    figure: String,
    after: String,
}

struct Row {
    order: OrderSides,
    amounts: Vec<Option<Decimal>>,
}

impl Row {
    fn documents(&self) -> String {
        super::export::documents_of(&self.order)
    }
}

impl Page {
    fn first_page(&self) -> String {
        link(self.query.month, &self.query.currency, &self.query.figure)
    }

    /// The headings of the amounts. A caveat has none, and the shop's figures by rate have several.
    fn columns(&self) -> &'static [&'static str] {
        match self.rows.first().map(|row| row.amounts.len()) {
            None | Some(0) => &[],
            Some(1) => &["Amount"],
            Some(_) => Section::ShopRates.columns(),
        }
    }
}

/// The address of the list for the figure with this [title](words::title).
pub fn link(month: Month, currency: &str, title: &str) -> String {
    let query = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("currency", currency), ("figure", title)])
        .finish();
    format!("/desk/statement/orders?month={month}&{query}")
}

/// `GET /desk/statement/orders`.
pub async fn show(context: DeskContext) -> Result<HttpResponse, Problem> {
    let query = Query {
        month: super::complete_month(&context).await?,
        currency: context.field("currency").to_owned(),
        figure: context.field("figure").to_owned(),
        after: context.field("after").to_owned(),
    };

    let wanted = query.clone();
    let read = context.read_with_layout(move |db, tenant_id| wanted.rows(db, tenant_id));
    let (layout, mut rows) = read.await?;

    let next = (rows.len() > LIMIT).then(|| rows[LIMIT - 1].order.order_id.to_string());
    rows.truncate(LIMIT);
    Ok(html(&Page {
        layout,
        query,
        rows,
        next,
    }))
}

impl Query {
    /// More than a page of rows, if there are that many.
    fn rows(&self, db: &mut Db, tenant_id: &TenantId) -> Result<Vec<Row>, DbError> {
        let mut reader = MonthReader::open(db, tenant_id, self.month)?;
        reader.skip_past(&self.after);

        // A month has few figures, and each is named only once.
        let mut is_wanted = BTreeMap::new();
        let has_title = |figure: &Figure| words::title(figure).trim_end() == self.figure;

        let mut rows = Vec::new();
        while !reader.is_done() && rows.len() <= LIMIT {
            for one in reader.next_batch(db, tenant_id)?.contributions {
                let found = one.figures.into_iter().find(|(figure, _)| {
                    *is_wanted
                        .entry(figure.clone())
                        .or_insert_with_key(has_title)
                });

                if let Some((figure, sum)) = found
                    && one.order.shop.currency == self.currency
                {
                    rows.push(Row {
                        order: one.order,
                        amounts: words::values(&figure, sum, &self.currency),
                    });
                }
            }
        }
        Ok(rows)
    }
}
