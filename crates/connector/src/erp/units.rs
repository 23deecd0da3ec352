//! Maps UN/ECE Recommendation 20 unit codes to the ERPs' units.

pub use model::order::counts_pieces;

/// The code, Tryton's symbol and Odoo's external id. Pieces are absent, because they are counted in
/// the product's unit.
const KNOWN: &[(&str, &str, &str)] = &[
    ("KGM", "kg", "product_uom_kgm"),
    ("GRM", "g", "product_uom_gram"),
    ("TNE", "t", "product_uom_ton"),
    ("LBR", "lb", "product_uom_lb"),
    ("ONZ", "oz", "product_uom_oz"),
    ("SEC", "s", ""),
    ("MIN", "min", ""),
    ("HUR", "h", "product_uom_hour"),
    ("DAY", "d", "product_uom_day"),
    ("MTR", "m", "product_uom_meter"),
    ("KMT", "km", "product_uom_km"),
    ("CMT", "cm", "product_uom_cm"),
    ("MMT", "mm", "product_uom_millimeter"),
    ("FOT", "ft", "product_uom_foot"),
    ("YRD", "yd", "product_uom_yard"),
    ("INH", "in", "product_uom_inch"),
    ("LTR", "l", "product_uom_litre"),
    ("MTQ", "m³", "product_uom_cubic_meter"),
    ("CMQ", "cm³", ""),
    ("MTK", "m²", "uom_square_meter"),
    ("CMK", "cm²", ""),
    ("HAR", "ha", ""),
    ("JOU", "J", ""),
    ("KWH", "kW⋅h", ""),
    ("MWH", "MW⋅h", ""),
];

/// Tryton's symbol of a unit.
#[must_use]
pub fn symbol(code: &str) -> Option<&'static str> {
    KNOWN
        .iter()
        .find(|(known, ..)| *known == code)
        .map(|(_, symbol, _)| *symbol)
}

/// The code of the unit with this symbol in Tryton.
#[must_use]
pub fn of_symbol(symbol: &str) -> Option<&'static str> {
    KNOWN
        .iter()
        .find(|(_, known, _)| *known == symbol)
        .map(|(code, ..)| *code)
}

/// Odoo's external id of a unit.
#[must_use]
pub fn odoo_name(code: &str) -> Option<&'static str> {
    KNOWN
        .iter()
        .find(|(known, ..)| *known == code)
        .map(|(.., name)| *name)
        .filter(|name| !name.is_empty())
}

/// The code of the unit with this external id in Odoo.
#[must_use]
pub fn of_odoo_name(name: &str) -> Option<&'static str> {
    KNOWN
        .iter()
        .find(|(.., known)| *known == name)
        .map(|(code, ..)| *code)
}
