//! Finds the sale's line for each line of the order. No I/O.
//!
//! A line's external id names its `lineId`. Lines without one are paired by their product code, in
//! the order in which they occur, or by their name if the code has changed.

use connector::erp::text::attributes;
use model::order::{LineKind, Order, OrderLine};

use super::sold_line::{Origin, SoldLine};
use crate::mapping::has_name;
use crate::options::Options;

/// A line of the order, with the sale's line if there is one.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    pub(super) line: &'a OrderLine,
    /// `None` for a new line, and for a part of a bundle that is only a note in the sale.
    pub(super) sold: Option<&'a SoldLine>,
}

/// One pair for each of the order's lines.
pub(super) fn pair<'a>(
    options: &Options,
    order: &'a Order,
    sold_lines: &'a [SoldLine],
) -> Vec<Pair<'a>> {
    let skus = &options.sales.skus;
    let ordered_codes: Vec<&str> = order
        .items
        .iter()
        .filter_map(|line| skus.code_of(line))
        .collect();
    let mut unpaired: Vec<&SoldLine> = sold_lines
        .iter()
        .filter(|sold| sold.origin == Origin::Unknown)
        .collect();

    let mut pairs = Vec::new();
    for line in &order.items {
        let sold = by_line_id(line, sold_lines).or_else(|| {
            // A line may have been sold before its rate got a product of its own.
            let general_code = skus.code_for(line.kind, &[]);
            let place = place_by_code(skus.code_of(line), &unpaired)
                .or_else(|| place_by_code(general_code, &unpaired))
                .or_else(|| place_by_name(line, &unpaired, &ordered_codes))?;
            Some(unpaired.remove(place))
        });
        pairs.push(Pair { line, sold });
    }
    pairs
}

/// The sale's line whose external id names this line.
pub(super) fn by_line_id<'a>(line: &OrderLine, sold_lines: &'a [SoldLine]) -> Option<&'a SoldLine> {
    let origin = Origin::Line(line.line_id.clone()?);
    sold_lines.iter().find(|sold| sold.origin == origin)
}

fn place_by_code(code: Option<&str>, unpaired: &[&SoldLine]) -> Option<usize> {
    let code = code?;
    unpaired.iter().position(|sold| sold.has_code(code))
}

/// A sale's line that has the code of any ordered line is left to that line.
fn place_by_name(
    line: &OrderLine,
    unpaired: &[&SoldLine],
    ordered_codes: &[&str],
) -> Option<usize> {
    let name = line.name.as_deref().or(line.sku.as_deref())?;

    unpaired.iter().position(|sold| {
        let has_same_name = has_name(sold.title(), name) && has_name(name, sold.title());
        has_same_name && !ordered_codes.iter().any(|code| sold.has_code(code))
    })
}

/// Whether a line now sells something else. Another code alone means a renamed product.
pub(super) fn is_other_product(options: &Options, line: &OrderLine, sold: &SoldLine) -> bool {
    if line.kind != LineKind::Product {
        return false;
    }

    let code = options.sales.skus.code_of(line);
    let has_other_code = code.is_some_and(|code| !sold.has_code(code));
    let name = line.name.as_ref().or(line.sku.as_ref());
    let has_other_name = name.is_some_and(|name| !has_name(&sold.text, name));

    has_other_code && (has_other_name || has_other_choice(line, &sold.text))
}

/// Whether a variant has an option that the text of the sale's line lacks. A shop's variation for
/// any size has one name for all sizes, so the name does not show a new size.
fn has_other_choice(line: &OrderLine, sold_text: &str) -> bool {
    if line.variant_id.is_none() {
        return false;
    }
    let Some(chosen) = attributes(line) else {
        return false;
    };

    let sold: Vec<&str> = sold_text.lines().map(str::trim).collect();
    chosen.lines().any(|option| !sold.contains(&option.trim()))
}

#[cfg(test)]
mod tests {
    use model::body::Body;
    use model::json;
    use model::order::Order;

    #[test]
    fn another_size_under_the_same_name_is_another_choice() {
        let order = br#"{"externalOrderId":"1","customerId":"7","currency":"EUR","items":[
            {"sku":"TEE","variantId":"web#22","qty":1,"attributes":[{"name":"Size","value":"4"}]}]}"#;
        let order =
            Order::parse(&json::parse(order).expect("it is JSON")).expect("the order is valid");
        assert!(super::has_other_choice(&order.items[0], "Tee\nSize: 42"));
        assert!(!super::has_other_choice(&order.items[0], "Tee\nSize: 4"));
    }
}
