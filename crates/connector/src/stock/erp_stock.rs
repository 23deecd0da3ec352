//! An ERP's stock, and what an order takes from it.
//!
//! A box is a kit of two tins, and a tin one of 250 g of tea, which the ERP keeps in kg. An order for
//! a box takes 0.5 of the tea, and so does one for 500 g. Either leaves two tins less to sell.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::order::counts_pieces;
use rust_decimal::Decimal;

use super::{Figure, Figures};

/// The code of the unit of a line that counts pieces.
pub const PIECE: &str = "C62";

/// A quotient is rounded to the decimals that a quantity of an order can have.
const DIGITS: u32 = 6;

/// A number of pieces has fewer decimals, so that a rounded quotient doesn't cost a whole piece:
/// 1.833333 dozen are 22.
const PIECE_DIGITS: u32 = 3;

/// The size of a product's unit in the units of orders, by their code: `GRM` is 1000 for a product
/// in kg. A unit that isn't listed is taken to be the product's.
pub type UnitSizes = Arc<HashMap<String, Decimal>>;

/// A product in an ERP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StockedProduct {
    /// Its code. The component of a kit needs none.
    pub code: Option<String>,
    /// What [`Figure::Quantity`] describes. `None` if the ERP keeps no stock of the product.
    pub quantity: Option<Decimal>,
    /// Whether `quantity` means nothing yet: see [`Figure::Uncounted`].
    pub is_uncounted: bool,
    /// The size of its unit.
    pub unit_sizes: UnitSizes,
    /// For a kit, the id of each component, and how much of it one kit has in the component's unit.
    pub components: Vec<(i64, Decimal)>,
}

/// Goods that are promised to a customer, and that the ERP doesn't count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The ERP's code of the product.
    pub code: String,
    /// The quantity.
    pub qty: Decimal,
    /// The code of the quantity's unit.
    pub unit: String,
    /// The ERP's codes of the bundles that the goods were ordered in. Each has a claim of its own.
    pub part_of: Vec<String>,
}

/// The quantities that leave the warehouse, by the product's id and in its unit. It has no kits.
pub type Taken = BTreeMap<i64, Decimal>;

/// The products of an ERP, by their ids there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stock(pub BTreeMap<i64, StockedProduct>);

impl Stock {
    /// The stock of an ERP that reports only a quantity for each code.
    #[must_use]
    pub fn of_quantities(quantities: impl IntoIterator<Item = (String, Decimal)>) -> Stock {
        let unit_sizes = UnitSizes::default();
        let products = quantities
            .into_iter()
            .map(|(code, quantity)| StockedProduct {
                code: Some(code),
                quantity: Some(quantity),
                is_uncounted: false,
                unit_sizes: Arc::clone(&unit_sizes),
                components: Vec::new(),
            });
        Stock((0..).zip(products).collect())
    }

    /// Takes a quantity of the product with this id, in its own unit. A kit takes its components.
    pub fn take(&mut self, id: i64, qty: Decimal) {
        for (part, each) in self.parts(id) {
            let product = self.0.get_mut(&part);
            if let Some(quantity) = product.and_then(|product| product.quantity.as_mut()) {
                *quantity = quantity.saturating_sub(qty.saturating_mul(each));
            }
        }
    }

    /// Takes the goods of these claims.
    pub fn subtract(&mut self, claims: &[Claim]) {
        self.remove(&self.taken_by(claims));
    }

    /// Lowers the quantities of those of these products that it has.
    pub fn remove(&mut self, taken: &Taken) {
        for (id, product) in &mut self.0 {
            if let Some((quantity, qty)) = product.quantity.as_mut().zip(taken.get(id)) {
                *quantity = quantity.saturating_sub(*qty);
            }
        }
    }

    /// The goods of these claims. One for an unknown code takes nothing, and neither does the part
    /// of a bundle whose kit takes it.
    #[must_use]
    pub fn taken_by(&self, claims: &[Claim]) -> Taken {
        let mut by_code = HashMap::<&str, Vec<(i64, &StockedProduct)>>::new();
        for (id, product) in &self.0 {
            if let Some(code) = &product.code {
                by_code.entry(code).or_default().push((*id, product));
            }
        }
        let with_code = |code: &String| by_code.get(code.as_str()).into_iter().flatten();

        let mut taken = Taken::new();
        for claim in claims {
            for (id, product) in with_code(&claim.code) {
                let mut bundles = claim.part_of.iter().flat_map(with_code);
                if bundles.any(|(bundle, _)| self.components_of(*bundle).contains(id)) {
                    continue;
                }

                let qty = product.in_own_unit(claim);
                for (part, each) in self.parts(*id) {
                    let sum = taken.entry(part).or_default();
                    *sum = sum.saturating_add(qty.saturating_mul(each));
                }
            }
        }
        taken
    }

    /// Each code in byte order, with its products and their components.
    pub fn by_code(&self) -> impl Iterator<Item = (&str, Stock)> {
        let mut ids = BTreeMap::<&str, Vec<i64>>::new();
        for (id, product) in &self.0 {
            if let Some(code) = &product.code {
                ids.entry(code).or_default().push(*id);
            }
        }

        ids.into_iter().map(|(code, ids)| {
            let components = ids.iter().flat_map(|id| self.components_of(*id));
            let all = components.chain(ids.iter().copied());
            let products = all.filter_map(|id| Some((id, self.0.get(&id)?.clone())));
            (code, Stock(products.collect()))
        })
    }

    /// The figure of each code, in the product's unit.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.figures_in(|_, quantity| quantity)
    }

    /// The figure of each code, in the pieces that a shop sells: 24 eggs are 2 if a piece is a dozen.
    #[must_use]
    pub fn figures_in_pieces(&self) -> Figures {
        self.figures_in(StockedProduct::in_pieces)
    }

    fn figures_in(&self, unit: fn(&StockedProduct, Decimal) -> Decimal) -> Figures {
        let mut figures = Figures::new();
        for (id, product) in &self.0 {
            let Some(code) = &product.code else {
                continue;
            };

            let figure = match product.quantity {
                None => Figure::Untracked,
                Some(_) if self.has_uncounted_part(*id) => Figure::Uncounted,
                Some(quantity) if product.components.is_empty() => {
                    Figure::Quantity(unit(product, quantity))
                }
                Some(quantity) => {
                    Figure::Quantity(unit(product, self.complete_kits(*id).unwrap_or(quantity)))
                }
            };
            figures
                .entry(code.clone())
                .and_modify(|known| *known = Figure::Ambiguous)
                .or_insert(figure);
        }
        figures
    }

    fn has_uncounted_part(&self, id: i64) -> bool {
        let mut parts = self.parts(id).into_keys();
        parts.any(|part| self.0.get(&part).is_some_and(|part| part.is_uncounted))
    }

    /// The number of kits that the scarcest component allows. `None` if no component is tracked.
    fn complete_kits(&self, kit: i64) -> Option<Decimal> {
        let kits = self.parts(kit).into_iter().filter_map(|(part, each)| {
            let kits = self.0.get(&part)?.quantity?.checked_div(each)?;
            Some(kits.round_dp(DIGITS).floor())
        });
        kits.min()
    }

    /// The components of a kit at any depth, including those that are kits themselves.
    fn components_of(&self, kit: i64) -> BTreeSet<i64> {
        let mut found = BTreeSet::new();
        let mut unopened = vec![kit];

        while let Some(id) = unopened.pop() {
            let components = self.0.get(&id).into_iter().flat_map(|kit| &kit.components);
            unopened.extend(components.map(|(id, _)| *id).filter(|id| found.insert(*id)));
        }
        found
    }

    /// What leaves the warehouse for one unit of a product: itself, or its components at any depth.
    fn parts(&self, id: i64) -> BTreeMap<i64, Decimal> {
        let mut parts = BTreeMap::<i64, Decimal>::new();
        let mut unopened = vec![(id, Decimal::ONE, Vec::new())];

        while let Some((id, qty, mut outer_kits)) = unopened.pop() {
            let Some(product) = self.0.get(&id) else {
                continue;
            };

            // A kit that contains itself would never end.
            if product.components.is_empty() || outer_kits.contains(&id) {
                let sum = parts.entry(id).or_default();
                *sum = sum.saturating_add(qty);
                continue;
            }

            outer_kits.push(id);
            for (component, each) in &product.components {
                unopened.push((*component, qty.saturating_mul(*each), outer_kits.clone()));
            }
        }
        parts
    }
}

impl StockedProduct {
    fn in_pieces(&self, quantity: Decimal) -> Decimal {
        match self.unit_sizes.get(PIECE) {
            Some(size) if *size != Decimal::ONE => {
                quantity.saturating_mul(*size).round_dp(PIECE_DIGITS)
            }
            _ => quantity,
        }
    }

    fn in_own_unit(&self, claim: &Claim) -> Decimal {
        let of_piece = self.unit_sizes.get(PIECE);
        let of_piece = of_piece.filter(|_| counts_pieces(&claim.unit));
        let size = self.unit_sizes.get(&claim.unit).or(of_piece);
        let converted = size.and_then(|size| claim.qty.checked_div(*size));
        converted.map_or(claim.qty, |qty| qty.round_dp(DIGITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::erp::mapping::Mappings;
    use crate::stock::{Ordered, claims_of};

    fn decimal(text: &str) -> Decimal {
        text.parse().unwrap()
    }

    /// 3 kg of tea and 24 eggs, which are sold by the dozen. A tin has 250 g of tea, one of 20 lids
    /// and an untracked label. A box has two tins and another 500 g of tea.
    fn stock() -> Stock {
        let product = |code: &str, quantity: &str, components: &[(i64, &str)]| StockedProduct {
            code: (!code.is_empty()).then(|| code.to_owned()),
            quantity: quantity.parse().ok(),
            is_uncounted: false,
            unit_sizes: UnitSizes::default(),
            components: components
                .iter()
                .map(|(id, qty)| (*id, decimal(qty)))
                .collect(),
        };
        let sized = |unit: &str, size: Decimal, product| StockedProduct {
            unit_sizes: Arc::new([(unit.to_owned(), size)].into()),
            ..product
        };
        let twelfth = Decimal::ONE / decimal("12");

        Stock(BTreeMap::from([
            (1, sized("GRM", decimal("1000"), product("TEA", "3", &[]))),
            (2, product("", "20", &[])),
            (3, product("LABEL", "", &[])),
            (4, product("TIN", "0", &[(1, "0.25"), (2, "1"), (3, "1")])),
            (5, product("BOX", "0", &[(4, "2"), (1, "0.5")])),
            (6, sized(PIECE, twelfth, product("EGG", "24", &[]))),
        ]))
    }

    #[test]
    fn a_claim_takes_its_goods_from_every_product_that_has_them() {
        for (code, qty, unit, tea_tins_boxes_eggs) in [
            ("OTHER", "1", PIECE, ["3", "12", "3", "24"]),
            ("LABEL", "99", PIECE, ["3", "12", "3", "24"]),
            ("TEA", "500", "GRM", ["2.5", "10", "2", "24"]),
            ("TEA", "2", PIECE, ["1", "4", "1", "24"]),
            ("TIN", "1", PIECE, ["2.75", "11", "2", "24"]),
            ("BOX", "4", PIECE, ["-1", "-4", "-1", "24"]),
            ("EGG", "1", "EA", ["3", "12", "3", "12"]),
            ("EGG", "1", "MTR", ["3", "12", "3", "23"]),
        ] {
            let claim = Claim {
                code: code.to_owned(),
                qty: decimal(qty),
                unit: unit.to_owned(),
                part_of: Vec::new(),
            };
            let mut stock = stock();
            stock.subtract(&[claim]);

            let figures = stock.figures();
            assert_eq!(
                ["TEA", "TIN", "BOX", "EGG"].map(|code| figures[code]),
                tea_tins_boxes_eggs.map(|qty| Figure::Quantity(decimal(qty))),
                "{qty} {code}"
            );
            assert_eq!(figures["LABEL"], Figure::Untracked);
        }
    }

    #[test]
    fn a_component_without_a_code_limits_its_kits() {
        let mut stock = stock();
        stock.take(2, decimal("17"));

        let figures = stock.figures();
        assert_eq!(
            ["TEA", "TIN", "BOX"].map(|code| figures[code]),
            [3, 3, 1].map(|qty| Figure::Quantity(qty.into()))
        );
    }

    #[test]
    fn an_uncounted_product_leaves_its_kits_without_a_figure_too() {
        let mut stock = stock();
        stock.0.get_mut(&1).unwrap().is_uncounted = true;

        let figures = stock.figures();
        assert_eq!(
            ["TEA", "TIN", "BOX"].map(|code| figures[code]),
            [Figure::Uncounted; 3]
        );
        assert_eq!(figures["EGG"], Figure::Quantity(24.into()));
    }

    #[test]
    fn a_kit_takes_the_parts_of_its_bundle_once() {
        // Each line is `SKU` or `SKU<PARENT`, for one unit. A semicolon separates orders.
        for (orders, tea_eggs) in [
            ("BOX TIN<BOX TEA<BOX", ["2", "24"]),
            ("BOX OTHER<BOX TEA<OTHER", ["2", "24"]),
            ("BOX EGG<BOX", ["2", "12"]),
            ("BOX TEA", ["1", "24"]),
            ("BOX; TEA<BOX", ["1", "24"]),
            ("LABEL TEA<LABEL", ["2", "24"]),
            ("TEA<EGG EGG<TEA", ["2", "12"]),
        ] {
            let line = |text: &str| {
                let mut names = text.split('<').map(str::to_owned);
                let sku = names.next();
                Ordered {
                    line_id: sku.clone(),
                    parent_line_id: names.next(),
                    sku,
                    variant_id: None,
                    qty: Decimal::ONE,
                    unit: PIECE.to_owned(),
                }
            };
            let lines: Vec<Vec<Ordered>> = orders
                .split("; ")
                .map(|order| order.split(' ').map(line).collect())
                .collect();
            let mut stock = stock();
            stock.subtract(&claims_of(&lines, &Mappings::default()));

            let figures = stock.figures();
            assert_eq!(
                ["TEA", "EGG"].map(|code| figures[code]),
                tea_eggs.map(|qty| Figure::Quantity(decimal(qty))),
                "{orders}"
            );
        }
    }

    #[test]
    fn a_shop_is_offered_the_pieces_that_it_sells() {
        let twelve = decimal("12");
        for (size, on_hand, sold, expected) in [
            (Some(Decimal::ONE / twelve), "24", "0", "2"),
            (Some(Decimal::ONE / twelve), "24", "1", "1"),
            (Some(Decimal::ONE / twelve), "18", "1", "0.5"),
            (Some(twelve), "2", "2", "22"),
            (Some(Decimal::ONE), "2.9999", "1", "1.9999"),
            (None, "24", "1", "23"),
        ] {
            let sizes = size.map(|size| (PIECE.to_owned(), size));
            let eggs = StockedProduct {
                code: Some("EGG".to_owned()),
                quantity: Some(decimal(on_hand)),
                is_uncounted: false,
                unit_sizes: Arc::new(sizes.into_iter().collect()),
                components: Vec::new(),
            };
            let mut stock = Stock(BTreeMap::from([(1, eggs)]));
            stock.subtract(&[Claim {
                code: "EGG".to_owned(),
                qty: decimal(sold),
                unit: PIECE.to_owned(),
                part_of: Vec::new(),
            }]);

            let offered = stock.figures_in_pieces()["EGG"];
            assert_eq!(offered, Figure::Quantity(decimal(expected)), "{size:?}");
        }
    }
}
