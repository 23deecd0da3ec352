//! The issues that list the products which a round could not sync.
//!
//! A shop sells a voucher that the ERP does not have, and an operator closes the issue about it.
//! That accepts the voucher for good. If a mug loses its SKU later, the new issue lists only the mug.

use std::collections::{HashMap, HashSet};

use connector::stock::Product;
use order_service::connections::shop::Shop;
use order_service::db::{Db, DbError};
use order_service::issues::{Issue, IssueCode, IssueState, ListedProduct, of_shop};
use sha2::{Digest, Sha256};

/// The names of a shop's products, by their SKU or `#id`.
pub(super) struct Titles<'a>(HashMap<String, &'a str>);

impl<'a> Titles<'a> {
    pub(super) fn of(products: &'a [Product]) -> Titles<'a> {
        let titles = products
            .iter()
            .filter_map(|product| Some((product.name(), product.title.as_deref()?)));
        Titles(titles.collect())
    }

    /// The entry of a product in an issue.
    pub(super) fn listed(&self, sku: &str, reason: &str) -> ListedProduct {
        let name = self.0.get(sku).copied().unwrap_or_default();

        ListedProduct {
            sku: sku.to_owned(),
            name: name.to_owned(),
            reason: reason.to_owned(),
            ..ListedProduct::default()
        }
    }
}

/// Raises one issue for those of these products that no operator has accepted, and ends the other
/// issues with this code that are no longer needed.
pub(super) fn store(
    db: &mut Db,
    shop: &Shop,
    code: IssueCode,
    products: Vec<ListedProduct>,
) -> Result<(), DbError> {
    let stored = of_shop::with_code(db, shop, code)?;
    let needed = needed_issues(code, products, &stored);

    for issue in &needed {
        if !stored.iter().any(|(known, _)| known.is(issue)) {
            of_shop::add(db, shop, issue)?;
        }
    }
    for (known, _) in &stored {
        if !needed.iter().any(|issue| issue.is(known)) {
            of_shop::end(db, shop, known)?;
        }
    }
    Ok(())
}

/// The closed issues that accept any of these products, and an issue for the other products.
fn needed_issues(
    code: IssueCode,
    mut products: Vec<ListedProduct>,
    stored: &[(Issue, IssueState)],
) -> Vec<Issue> {
    let mut needed = Vec::new();

    for (issue, state) in stored {
        // A list that was cut off is recognised only as a whole, by its subject.
        if *state == IssueState::Open || !issue.lists_all_products() {
            continue;
        }

        let accepted: HashSet<_> = issue.params.products.iter().map(identity).collect();
        let count_before = products.len();
        products.retain(|product| !accepted.contains(&identity(product)));
        if products.len() < count_before {
            needed.push(issue.clone());
        }
    }

    if !products.is_empty() {
        needed.push(issue_about(code, products));
    }
    needed
}

/// What an operator accepts. The reasons are frozen: a reworded one would raise every closed issue
/// again.
fn identity(product: &ListedProduct) -> (&str, &str) {
    (&product.sku, &product.reason)
}

fn issue_about(code: IssueCode, mut products: Vec<ListedProduct>) -> Issue {
    products.sort_by(|one, other| identity(one).cmp(&identity(other)));

    let entries: Vec<String> = products
        .iter()
        .map(|product| format!("{} ({})", product.sku, product.reason))
        .collect();
    let list = entries.join(", ");

    Issue::new(code)
        .subject(&hex::encode(&Sha256::digest(&list)[..16]))
        .products(&products)
        .detail(&format!("SKUs: {list}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: IssueCode = IssueCode::StockUnknown;

    fn products(skus: &str) -> Vec<ListedProduct> {
        let titles = Titles::of(&[]);
        let skus = skus.split_whitespace();
        skus.map(|sku| titles.listed(sku, "only in the shop"))
            .collect()
    }

    #[test]
    fn a_closed_issue_accepts_its_products_while_any_of_them_is_left() {
        let closed = issue_about(CODE, products("CARD VOUCHER"));
        let stored = [(closed.clone(), IssueState::Closed)];
        let about_mug = issue_about(CODE, products("MUG"));

        for (skus, expected) in [
            ("CARD VOUCHER", vec![closed.clone()]),
            ("VOUCHER", vec![closed.clone()]),
            ("MUG VOUCHER", vec![closed, about_mug.clone()]),
            ("MUG", vec![about_mug]),
            ("", Vec::new()),
        ] {
            let needed = needed_issues(CODE, products(skus), &stored);
            assert_eq!(needed, expected, "{skus}");
        }
    }
}
