//! The goods in which a sale still differs from its order after a message, in words for the
//! warehouse. No I/O.

use super::current::CurrentSale;
use super::goal::Goal;
use super::position::{Position, Treatment};

/// The differences of all lines.
pub(super) fn of_sale(
    goal: &Goal<'_>,
    sale: &CurrentSale,
    positions: &[Position<'_>],
) -> Vec<String> {
    let mut differences: Vec<String> = positions.iter().filter_map(of_line).collect();
    differences.extend(lost_shipment_without_lines(goal, sale));
    differences
}

/// Says so if the customer has, or would get, too much or too little of a line.
pub(super) fn of_line(position: &Position<'_>) -> Option<String> {
    let sold = position.sold;
    let name = sold.title();

    // Any message repeats this warning, because its own warning would otherwise replace it.
    if let Some(recorded) = position.lost_shipment() {
        return Some(format!(
            "{} of '{name}' have already shipped, but the ERP shows only {} as shipped; do not \
             ship those goods again",
            recorded.normalize(),
            sold.stock?.shipped.normalize()
        ));
    }

    if position.treatment == Treatment::ReducedByStaff {
        let due = (position.ordered - position.deducted()).normalize();
        return Some(format!(
            "the sales order has {} of '{name}', but the order has {due}",
            sold.qty
        ));
    }
    if !position.is_followed() {
        return None;
    }

    let stock = sold.stock?;
    if stock.kept > position.ordered {
        return Some(format!(
            "the customer has received {} of '{name}', but the order now has {}",
            stock.kept, position.ordered
        ));
    }

    let open = stock.open?;
    let due = position.open(true).normalize();
    if open > due {
        return Some(format!(
            "the open delivery has {open} of '{name}', but only {due} should ship; reduce the \
             quantity by hand"
        ));
    }
    None
}

/// The shipments of an order without line ids list no lines, so no quantity shows their loss. Such a
/// shipment is lost if Odoo has shipped nothing at all.
fn lost_shipment_without_lines(goal: &Goal<'_>, sale: &CurrentSale) -> Option<String> {
    if sale.has_done_delivery_order() {
        return None;
    }

    let shipments = goal.ledger.shipments();
    let lost = shipments.iter().find(|one| one.items.is_empty())?;
    Some(format!(
        "the goods in {} have already shipped, but the ERP shows nothing as shipped; do not ship \
         those goods again",
        lost.external_shipment_id
    ))
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::super::story::{check_goods, goods, outcome};

    #[test]
    fn an_amendment_leaves_a_line_alone_whose_shipment_odoo_has_lost() {
        assert_snapshot!(outcome("recorded 3", goods), @"3 of 'Mug' have already shipped, but the ERP shows only 0 as shipped; do not ship those goods again");
        assert_snapshot!(outcome("recorded 3; shipped 1", goods), @"3 of 'Mug' have already shipped, but the ERP shows only 1 as shipped; do not ship those goods again");
        assert_snapshot!(outcome("recorded 2; order 5 at 10; was 3 at 10; sale 3 at 10", goods), @"2 of 'Mug' have already shipped, but the ERP shows only 0 as shipped; do not ship those goods again");
        assert_snapshot!(outcome("recorded 0", goods), @"line 3; the goods in OUT/1 have already shipped, but the ERP shows nothing as shipped; do not ship those goods again");
    }

    #[test]
    fn a_refund_deducts_its_goods_and_repeats_the_warning_of_a_lost_shipment() {
        assert_snapshot!(outcome("recorded 2; refund A 10 for 1; sale 2 at 10; send A", goods), @"line 2; 2 of 'Mug' have already shipped, but the ERP shows only 0 as shipped; do not ship those goods again");
    }

    #[test]
    fn no_shipment_is_lost_if_odoo_has_shipped_what_the_ledger_has_recorded() {
        check_goods(
            "recorded 3; shipped 3             => line 3
             recorded 3; shipped 3; returned 3 => line 3
             recorded 1; shipped 3             => line 3
             recorded 0; shipped 3             => line 3",
        );
    }

    #[test]
    fn goods_that_differ_are_named() {
        assert_snapshot!(outcome("sale 2 at 10", goods), @"the sales order has 2 of 'Mug', but the order has 3");
        assert_snapshot!(outcome("shipped 3; was 3 at 10; order 2 at 10; sale 3 at 10", goods), @"line 3; the customer has received 3 of 'Mug', but the order now has 2");
        assert_snapshot!(outcome("was 3 at 10; order 2 at 10; sale 3 at 10", goods), @"line 2; the open delivery has 3 of 'Mug', but only 2 should ship; reduce the quantity by hand");
    }
}
