//! Lists all products of a shop, also if the shop fails on some of them.
//!
//! A plugin that crashes on the 137th product takes the whole second page with it. That page is
//! then read as ten pages of 10, and the one that still fails as ten pages of 1. So one product is
//! unreadable, and the other 99 are listed.

use std::collections::BTreeMap;

use connector::shop::{ShopError, ShopErrorKind, ShopResult};
use connector::stock::{Catalogue, Product, Progress};
use url::form_urlencoded::byte_serialize;

use super::RestClient;
use crate::stock::{self, Entry, Listed};

/// A page that fails is read again in this many parts.
const PARTS: usize = 10;

/// If the shop fails on more products of one page, its fault is not that of single products.
const MAX_FAILING: usize = 30;

/// What has been listed so far.
#[derive(Default)]
struct Found {
    /// By id. Pages shift when a product is deleted, and a product that was listed twice would get
    /// its delta twice.
    listed: BTreeMap<i64, Listed>,
    unreadable: Vec<String>,
}

impl RestClient {
    /// All products and variations, each once.
    pub(super) async fn catalogue(&self, progress: Progress<'_>) -> ShopResult<Catalogue> {
        let mut found = Found::default();
        self.list(&stock::collection(None), &mut found, progress)
            .await?;
        self.list_variations(&mut found, progress).await?;

        Ok(Catalogue {
            products: stock::products(found.listed),
            unreadable: found.unreadable,
        })
    }

    /// The products and variations with a SKU, each as the whole catalogue would describe it.
    pub(super) async fn with_sku(&self, sku: &str) -> ShopResult<Vec<Product>> {
        let selection = format!("sku={}", String::from_iter(byte_serialize(sku.as_bytes())));
        let mut found = self.selected(None, &selection).await?;

        // That list has variations too, but names them differently and leaves out their parents.
        let ids: Vec<_> = found.values().map(|listed| listed.product.id).collect();
        for id in ids {
            if let Some(parent) = id.parent {
                found.extend(self.selected(None, &format!("include={parent}")).await?);
                found.extend(
                    self.selected(id.parent, &format!("include={}", id.id))
                        .await?,
                );
            }
        }

        let mut products = stock::products(found);
        products.retain(|product| product.sku.as_deref() == Some(sku));
        Ok(products)
    }

    async fn list_variations(&self, found: &mut Found, progress: Progress<'_>) -> ShopResult<()> {
        let parents: Vec<i64> = found
            .listed
            .iter()
            .filter(|(_, listed)| listed.product.has_variations)
            .map(|(id, _)| *id)
            .collect();
        if parents.is_empty() {
            return Ok(());
        }

        match self.list(stock::ALL_VARIATIONS, found, progress).await {
            // An older shop responds with 404, and takes one request for each product.
            Err(error) if error.kind == ShopErrorKind::BadResponse => {
                for parent in parents {
                    self.list(&stock::collection(Some(parent)), found, progress)
                        .await?;
                }
                Ok(())
            }
            result => result,
        }
    }

    /// Adds all pages of a collection to `found`.
    async fn list(
        &self,
        collection: &str,
        found: &mut Found,
        progress: Progress<'_>,
    ) -> ShopResult<()> {
        let mut page = 1;
        let mut previous_id = None;

        loop {
            let entries = self.page_around_failures(collection, page).await?;
            let is_last = entries.len() < stock::PAGE;
            let known = found.listed.len();

            for entry in entries {
                match entry {
                    Entry::Readable(listed) => {
                        previous_id = Some(listed.product.id.id);
                        found.listed.insert(listed.product.id.id, *listed);
                    }
                    Entry::Unreadable(name) => {
                        let name = name.unwrap_or_else(|| position_after(previous_id));
                        found.unreadable.push(name);
                    }
                }
            }

            progress(found.listed.len());
            if is_last {
                return Ok(());
            }
            if found.listed.len() == known {
                return Err(ShopError {
                    kind: ShopErrorKind::BadResponse,
                    message:
                        "the shop returns the same products for every page, or unreadable ones"
                            .to_owned(),
                });
            }
            page += 1;
        }
    }

    /// One page, in which each product that the shop fails to return is an unreadable entry.
    async fn page_around_failures(&self, collection: &str, page: usize) -> ShopResult<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut failing = 0;

        // The parts that are still to be read, each as its page number and size. The next is last.
        let mut parts = vec![(page, stock::PAGE)];
        while let Some((page, size)) = parts.pop() {
            let selection = format!("page={page}");
            let error = match self.entries(collection, &selection, size).await {
                Ok(part) => {
                    let is_end_of_list = part.len() < size;
                    entries.extend(part);
                    if is_end_of_list {
                        break;
                    }
                    continue;
                }
                Err(error) => error,
            };

            if failing == MAX_FAILING || !self.is_caused_by_product(collection, &error).await {
                return Err(error);
            }

            if size == 1 {
                failing += 1;
                entries.push(Entry::Unreadable(None));
            } else {
                let smaller_pages = (page - 1) * PARTS + 1..=page * PARTS;
                parts.extend(smaller_pages.rev().map(|page| (page, size / PARTS)));
            }
        }

        Ok(entries)
    }

    /// Whether a page has failed because of what is on it. A shop that is down also fails on a list
    /// without any product, and no product has the id 0.
    async fn is_caused_by_product(&self, collection: &str, error: &ShopError) -> bool {
        let has_tried_to_list = matches!(
            error.kind,
            ShopErrorKind::Overloaded | ShopErrorKind::BadResponse
        );
        has_tried_to_list && self.entries(collection, "include=0", 1).await.is_ok()
    }

    /// Sends one request for up to `size` products. `selection` is `page=…` or `include=…`.
    pub(super) async fn entries(
        &self,
        collection: &str,
        selection: &str,
        size: usize,
    ) -> ShopResult<Vec<Entry>> {
        let path = stock::listing(collection, selection, size);
        self.get(&path, |body| stock::parse(body, &self.settings))
            .await
    }
}

/// How an operator finds a product of which not even the id is known. Lists are ordered by id.
fn position_after(previous_id: Option<i64>) -> String {
    match previous_id {
        Some(id) => format!("the product after #{id}"),
        None => "the first product".to_owned(),
    }
}
