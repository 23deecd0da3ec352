//! Shipments and cancellations polled from an ERP. A gateway reports them in terms of the ERP's
//! lines, and this module matches those to the order's.

use std::collections::HashMap;

use model::json::Json;
use model::ledger::{Books, Dispatch, ErpGoods};
use model::order::{LineKind, Order, OrderLine};
use model::shipment::{MAX_SHIPMENT_NAME, MAX_TRACKING_TEXT, MAX_TRACKING_URL, Tracking};
use model::time::Timestamp;
use rust_decimal::Decimal;
use url::Url;

use super::mapping::Mappings;
use super::units::counts_pieces;
use super::value;

/// The number of sales per page.
pub const PAGE: usize = 10;

/// One page of changed sales.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The sales of the page.
    pub sales: Vec<ChangedSale>,
    /// The cursor of the next page, or `None` after the last.
    pub next: Option<i64>,
    /// The time of the response on the ERP's clock, which also dates the changes.
    pub erp_time: Option<Timestamp>,
}

impl Changes {
    /// Builds a page from the ERP's rows, which give the cursor.
    #[must_use]
    pub fn page(rows: &[Json], sales: Vec<ChangedSale>, erp_time: Option<Timestamp>) -> Changes {
        let is_full_page = rows.len() >= PAGE;
        let next = if is_full_page {
            rows.last().and_then(|row| value::id(row, &["id"]))
        } else {
            None
        };

        Changes {
            sales,
            next,
            erp_time,
        }
    }
}

/// The current state of a sale.
#[derive(Clone, Debug, Default)]
pub struct ChangedSale {
    /// The order's reference.
    pub reference: String,
    /// Whether the sale is cancelled.
    pub cancelled: bool,
    /// Whether the ERP has nothing left to ship, which it may also decide after shipping less than
    /// was ordered, or nothing.
    pub is_finished: bool,
    /// Its lines that have a product.
    pub lines: Vec<SoldLine>,
    /// Everything that has left the warehouse.
    pub parcels: Vec<Parcel>,
    /// The ERP's numbers of the returns that it has received, oldest first.
    pub returns: Vec<String>,
    /// Whether its goods can leave.
    pub dispatch: Dispatch,
    /// Its money, if the driver [reports](super::Driver::reports_books) it.
    pub books: Option<Books>,
    /// The part of [`Books::to_invoice`] that is never invoiced if the goods stay held.
    pub invoiced_on_release: Decimal,
    /// The payments that the service has booked for it. `None` if they cannot be read.
    pub payments: Option<Vec<BookedPayment>>,
    /// Bookings by staff that may repeat a payout that the service has booked for it.
    pub possible_duplicates: Vec<PossibleDuplicate>,
}

/// A payment that the service has booked, as the ERP has it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BookedPayment {
    /// Its [name](super::payment::Booking::name).
    pub name: String,
    /// Zero unless it is posted.
    pub amount: Decimal,
    /// Whether it belongs to the customer who gets the invoice.
    pub same_customer: bool,
}

/// Money that staff have paid to a customer, and have matched with no order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PossibleDuplicate {
    /// Its number in the ERP.
    pub number: String,
    /// The name of the [`BookedPayment`] that includes it, if staff have given it such a memo.
    pub name: Option<String>,
    /// The unmatched amount, in the booking's currency.
    pub amount: Decimal,
}

/// A line of a sale.
#[derive(Clone, Debug, Default)]
pub struct SoldLine {
    /// Its id in the ERP.
    pub id: i64,
    /// The `lineId` of the order's line, if the ERP has stored it.
    pub line_id: Option<String>,
    /// The product's code, which may have changed since the export.
    pub sku: Option<String>,
    /// The quantity sold, in the ERP's unit.
    pub qty: Decimal,
    /// The size of the ERP's unit in other units, by their code. For any other, `qty` is taken to
    /// be the ordered quantity.
    pub unit_sizes: HashMap<String, Decimal>,
    /// Services are never shipped.
    pub is_service: bool,
    /// The quantity in each parcel, by parcel id. For a kit these are its components.
    pub moves: Vec<(i64, Decimal)>,
    /// The quantity that has come back. Zero for a kit, whose `kits_delivered` counts returns.
    pub returned: Decimal,
    /// For a kit, how many complete ones the ERP counts as delivered.
    pub kits_delivered: Option<Decimal>,
    /// The quantity on open deliveries, including replacements. `None` while the goods are held or
    /// their delivery is not planned, or if the ERP does not say.
    pub open: Option<Decimal>,
    /// The quantity that is announced to come back.
    pub returning: Decimal,
    /// The product's name.
    pub name: Option<String>,
    /// Whether it costs nothing, like a sample or a replacement that staff have added.
    pub is_free: bool,
}

/// A shipment in the ERP.
#[derive(Clone, Debug)]
pub struct Parcel {
    /// Its id in the ERP.
    pub id: i64,
    /// The ERP's shipment number.
    pub number: String,
    /// The carrier's name.
    pub carrier: Option<String>,
    /// One tracking number for each package.
    pub tracking_numbers: Vec<String>,
    /// The carrier's tracking page.
    pub tracking_url: Option<String>,
    /// When it left the warehouse.
    pub shipped_at: Option<Timestamp>,
}

impl Parcel {
    /// The `externalShipmentId` and the tracking data of each shipment that the parcel becomes.
    /// That is one, unless its tracking numbers do not fit into one.
    #[must_use]
    pub fn shipments(&self) -> Vec<(String, Tracking)> {
        let mut groups: Vec<String> = Vec::new();
        for number in &self.tracking_numbers {
            match groups
                .last_mut()
                .filter(|group| group.len() + ", ".len() + number.len() <= MAX_TRACKING_TEXT)
            {
                Some(group) => group.extend([", ", number.as_str()]),
                None => groups.push(number.clone()),
            }
        }
        let mut groups = groups.into_iter();
        let first = (self.name(""), self.tracking(groups.next()));
        let more = (2..)
            .zip(groups)
            .map(|(part, group)| (self.name(&format!(" ({part})")), self.tracking(Some(group))));
        [first].into_iter().chain(more).collect()
    }

    /// The number, or the id if the number is empty or too long.
    fn name(&self, suffix: &str) -> String {
        let fits = (1..=MAX_SHIPMENT_NAME - suffix.len()).contains(&self.number.chars().count());
        if fits {
            format!("{}{suffix}", self.number)
        } else {
            format!("{}{suffix}", self.id)
        }
    }

    /// A carrier or URL beyond the API's limits is cut or left out, so that the shop still gets the
    /// tracking number.
    fn tracking(&self, tracking_number: Option<String>) -> Tracking {
        let is_address = |text: &String| {
            Url::parse(text).is_ok_and(|url| ["https", "http"].contains(&url.scheme()))
        };
        Tracking {
            carrier: self
                .carrier
                .as_ref()
                .map(|name| name.chars().take(MAX_TRACKING_TEXT).collect()),
            tracking_number,
            tracking_url: self
                .tracking_url
                .clone()
                .filter(is_address)
                .filter(|url| url.len() <= MAX_TRACKING_URL),
            shipped_at: self.shipped_at,
        }
    }
}

impl ChangedSale {
    /// Each product line of the order, with the sale's line unless staff have deleted it.
    ///
    /// Lines match by id. Without ids they match by SKU and occurrence, not by position, because
    /// staff may add and delete lines. A mapped SKU also matches itself, for a sale that is older
    /// than its mapping.
    #[must_use]
    pub fn match_lines<'a>(
        &'a self,
        order: &'a Order,
        mappings: &Mappings,
    ) -> Vec<(&'a OrderLine, Option<&'a SoldLine>)> {
        let mut unnamed: Vec<&SoldLine> = self
            .lines
            .iter()
            .filter(|sold| sold.line_id.is_none())
            .collect();
        unnamed.sort_by_key(|sold| sold.id);
        let products = order
            .items
            .iter()
            .filter(|line| line.kind == LineKind::Product);
        let with_sold = |line: &'a OrderLine| {
            let by_id = self
                .lines
                .iter()
                .find(|sold| sold.line_id.is_some() && sold.line_id == line.line_id);
            let by_sku = || {
                let mut codes = mappings
                    .code_of_line(line)
                    .into_iter()
                    .chain(line.sku.as_deref());
                let place = codes.find_map(|code| {
                    unnamed
                        .iter()
                        .position(|sold| sold.sku.as_deref() == Some(code))
                })?;
                Some(unnamed.remove(place))
            };
            (line, by_id.or_else(by_sku))
        };
        // An ERP may have a line without a SKU as a mere text.
        products
            .map(with_sold)
            .filter(|(line, sold)| line.sku.is_some() || sold.is_some())
            .collect()
    }
}

impl SoldLine {
    /// The quantity in one parcel, or in all, in the order line's unit: the ERP may count kg where
    /// the shop sold g. A kit counts only as a whole, so a single parcel has none.
    #[must_use]
    pub fn shipped(&self, parcel: Option<i64>, line: &OrderLine) -> Decimal {
        let mut moves = self
            .moves
            .iter()
            .filter(|(id, _)| parcel.is_none_or(|parcel| parcel == *id));
        let qty = match self.kits_delivered {
            Some(kits) => parcel.is_none().then_some(kits),
            None => moves.try_fold(Decimal::ZERO, |sum, (_, qty)| sum.checked_add(*qty)),
        };
        self.in_unit_of(line, qty)
    }

    /// What the customer has, in the order line's unit: all parcels, including replacements, less
    /// the returns.
    #[must_use]
    pub fn kept(&self, line: &OrderLine) -> Decimal {
        (self.shipped(None, line) - self.in_unit_of(line, Some(self.returned))).max(Decimal::ZERO)
    }

    /// All its quantities: in the order line's unit, or without one in the ERP's.
    #[must_use]
    pub fn goods(&self, line: Option<&OrderLine>) -> ErpGoods {
        let converted = |qty: Decimal| line.map_or(qty, |line| self.in_unit_of(line, Some(qty)));
        let moved = model::money::sum(self.moves.iter().map(|(_, qty)| Some(*qty)));
        let shipped = converted(self.kits_delivered.or(moved).unwrap_or_default());
        ErpGoods {
            shipped,
            returned: converted(self.returned).min(shipped),
            open: self.open.map(converted),
            returning: converted(self.returning),
        }
    }

    fn in_unit_of(&self, line: &OrderLine, qty: Option<Decimal>) -> Decimal {
        let convert = |qty: Decimal| match self.unit_sizes.get(&line.unit) {
            Some(size) => qty.checked_mul(*size),
            None => qty.checked_mul(line.qty)?.checked_div(self.qty),
        };
        let qty = if counts_pieces(&line.unit) {
            qty
        } else {
            qty.and_then(convert)
        };
        qty.unwrap_or_default().round_dp(6).normalize()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parcel(number: &str) -> Parcel {
        let number = number.to_owned();
        Parcel {
            id: 17,
            number,
            carrier: None,
            tracking_numbers: Vec::new(),
            tracking_url: None,
            shipped_at: None,
        }
    }

    #[test]
    fn an_overlong_carrier_is_cut_and_an_overlong_url_dropped() {
        let long = Some(format!(
            "https://carrier.example/{}",
            "1".repeat(MAX_TRACKING_URL)
        ));
        let tracking = Parcel {
            carrier: long.clone(),
            tracking_url: long,
            ..parcel("OUT")
        }
        .tracking(None);
        assert_eq!(
            (
                tracking.carrier.map(|name| name.len()),
                tracking.tracking_url
            ),
            (Some(MAX_TRACKING_TEXT), None)
        );
    }

    #[test]
    fn a_mapped_sku_matches_its_target_or_itself() {
        let body = br#"{"customerId":"c","currency":"EUR","items":[{"sku":"OLD","qty":1}]}"#;
        let order =
            <Order as model::body::Body>::parse(&model::json::parse(body).unwrap()).unwrap();
        let mappings = Mappings::read(r#"{"sku:OLD":"NEW"}"#).unwrap();
        for (code, matches) in [("NEW", true), ("OLD", true), ("OTHER", false)] {
            let lines = vec![SoldLine {
                sku: Some(code.to_owned()),
                ..SoldLine::default()
            }];
            let sale = ChangedSale {
                lines,
                ..ChangedSale::default()
            };
            assert_eq!(
                sale.match_lines(&order, &mappings)[0].1.is_some(),
                matches,
                "{code}"
            );
        }
    }

    #[test]
    fn a_line_without_a_sku_matches_by_its_id() {
        let body =
            br#"{"customerId":"c","currency":"EUR","items":[{"lineId":"a","sku":"MUG","qty":1}]}"#;
        let mut order =
            <Order as model::body::Body>::parse(&model::json::parse(body).unwrap()).unwrap();
        order.items[0].sku = None;
        let lines = vec![SoldLine {
            line_id: Some("a".to_owned()),
            ..SoldLine::default()
        }];
        let sale = ChangedSale {
            lines,
            ..ChangedSale::default()
        };
        assert!(
            sale.match_lines(&order, &Mappings::default())[0]
                .1
                .is_some()
        );
    }

    #[test]
    fn parcel_name_falls_back_to_its_id() {
        let name = |length| parcel(&"ü".repeat(length)).name("");
        assert_eq!([0, 1, MAX_SHIPMENT_NAME + 1].map(name), ["17", "ü", "17"]);
        assert_eq!(name(MAX_SHIPMENT_NAME), "ü".repeat(MAX_SHIPMENT_NAME));
    }
}
