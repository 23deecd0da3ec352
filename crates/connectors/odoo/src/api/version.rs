//! The differences between Odoo's versions. The rest of the connector is written for Odoo 19, and
//! its calls are translated here for 17, 18 and 20.
//!
//! A difference in the data is recognised by Odoo's fields, which also fits the intermediate
//! versions of Odoo Online. The number decides only what no field shows.

use std::collections::BTreeMap;
use std::fmt;

use connector::Failure;
use connector::erp::value;
use model::json::Json;
use rust_decimal::Decimal;
use serde_json::{Map, Value, json};

use super::{Api, Cached};
use crate::record::{
    FINAL_LOCATION, KIT_LINE, PAYMENT, PRICE_DIGITS, PRODUCT, SALE, SALE_LINE, STOCK_MOVE, decimal,
    id_list, ids, linked_id,
};

const OLDEST: u32 = 17;
const NEWEST_TESTED: u32 = 20;

const FISCAL_POSITION: &str = "account.fiscal.position";
const TAX_PAIR: &str = "account.fiscal.position.tax";
const UNIT: &str = "uom.uom";

/// The ids of a fiscal position's taxes. Before Odoo 19, each comes with the one that it replaces.
type PositionTaxes = Vec<(i64, Option<i64>)>;

/// A field of Odoo 19 that an older version has under another name, or not at all.
struct Change {
    model: &'static str,
    field: &'static str,
    older: Option<&'static str>,
    /// The change applies if Odoo lacks this field.
    probe: &'static str,
}

const fn renamed(model: &'static str, field: &'static str, older: &'static str) -> Change {
    Change {
        model,
        field,
        older: Some(older),
        probe: field,
    }
}

const fn added(model: &'static str, field: &'static str) -> Change {
    Change {
        model,
        field,
        older: None,
        probe: field,
    }
}

const CHANGES: &[Change] = &[
    // Since 19.
    renamed(SALE_LINE, "tax_ids", "tax_id"),
    renamed(SALE_LINE, "product_uom_id", "product_uom"),
    renamed(UNIT, "parent_path", "category_id"),
    // The older `factor` is the inverse, and would turn 250 g into 250,000 kg.
    Change {
        probe: "parent_path",
        ..renamed(UNIT, "factor", "factor_inv")
    },
    // The older `tax_ids` are pairs of a tax and its replacement.
    Change {
        probe: "is_domestic",
        ..renamed(FISCAL_POSITION, "tax_ids", "tax_ids.tax_dest_id")
    },
    // Since 18.
    added(SALE_LINE, "technical_price_unit"),
    renamed(PAYMENT, "memo", "ref"),
    added(PAYMENT, "invoice_ids"),
    renamed(PRODUCT, "is_storable", "detailed_type"),
    renamed(STOCK_MOVE, "location_final_id", "location_dest_id"),
];

/// Model, field, a value of Odoo 19, and one that means the same in 17.
const SYNONYMS: &[(&str, &str, &str, &str)] = &[
    (PRODUCT, "type", "consu", "product"),
    (SALE_LINE, "product_type", "consu", "product"),
    (PAYMENT, "state", "in_process", "posted"),
    (PAYMENT, "state", "canceled", "cancel"),
];

/// The model that a field links to, if that model has changed.
fn linked_model(field: &str) -> &'static str {
    match field {
        "order_line" | "sale_line_id" | "sale_line_ids" => SALE_LINE,
        "move_ids" => STOCK_MOVE,
        "payment_id" => PAYMENT,
        "product_id" => PRODUCT,
        _ => "",
    }
}

/// The release of a server, such as `18.0` or `saas~18.3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    major: u32,
    name: String,
}

impl Version {
    /// Parses the response of `version_info`.
    pub(super) fn read(response: &Json) -> Option<Version> {
        let name = value::text(response, &["result", "server_serie"])?;
        let major = name
            .trim_start_matches("saas~")
            .split('.')
            .next()?
            .parse()
            .ok()?;
        Some(Version {
            major,
            name: name.to_owned(),
        })
    }

    pub(super) fn has_json2(&self) -> bool {
        self.major >= 19
    }

    /// Fails if the connector cannot work with it.
    pub(super) fn check(&self, has_login: bool) -> Result<(), Failure> {
        if self.major < OLDEST {
            return Err(Failure::Misconfigured(format!(
                "{self} is too old; the service needs Odoo {OLDEST} or later"
            )));
        }
        if !self.has_json2() && !has_login {
            let text = format!("{self} needs the API user's login; run 'erp change' with --login");
            return Err(Failure::Misconfigured(text));
        }
        Ok(())
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Odoo {}", self.name)
    }
}

/// Before Odoo 19, the words by which we recognise a crash are in the API user's language.
fn on_user_language(context: &Json) -> Option<String> {
    let language = context.text("lang")?;
    (!language.starts_with("en_")).then(|| {
        format!(
            "warning: the API user's language is {language}, so an order may be rejected instead of \
             retried when Odoo crashes; set it to English in the user's preferences"
        )
    })
}

impl Api {
    /// What an operator should know about this version.
    pub(crate) async fn version_advice(&self) -> Result<Vec<String>, Failure> {
        let version = self.version().await?;
        let mut advice = Vec::new();
        if version.major > NEWEST_TESTED {
            advice.push(format!(
                "warning: the service is tested up to Odoo {NEWEST_TESTED}, and this is {version}; begin with \
                 --target draft, and compare the first orders"
            ));
        }
        if version.major < 19 {
            let user = self
                .call_read_only("res.users", "context_get", &json!({}))
                .await?;
            advice.extend(on_user_language(&user.done("the API user")?));
        }
        // Odoo 17 and early builds of 18 round prices.
        if let Some(digits) = self
            .line_digits("price_unit")
            .await?
            .filter(|digits| *digits < PRICE_DIGITS)
        {
            advice.push(format!(
                "Odoo rounds unit prices to {digits} decimals, so an order with large quantities \
                 may not match its total: under Settings > Technical > Decimal Accuracy, set \
                 'Product Price' to {PRICE_DIGITS}"
            ));
        }
        Ok(advice)
    }

    /// Whether Odoo rejects the notes of a user who has no e-mail address.
    pub(crate) async fn needs_sender(&self) -> Result<bool, Failure> {
        Ok(self.version().await?.major < 19)
    }

    /// The model and the values of the dialog that sends one document by e-mail, whichever way the
    /// customer prefers. Only Odoo 17 needs the `template`, by its name in the module `account`.
    pub(crate) async fn sending_dialog(
        &self,
        document_id: i64,
        template: &str,
    ) -> Result<(&'static str, Value), Failure> {
        let login = self.login().await?;
        let is_17 = login.is_some_and(|login| login.dialect.version.major == 17);
        if !is_17 {
            let by_email = json!({"email": {"checked": true}});
            let values = json!({"move_id": document_id, "sending_method_checkboxes": by_email});
            return Ok(("account.move.send.wizard", values));
        }

        let Cached::Id(template_id) = self.cached("account", template).await? else {
            return Err(Failure::Misconfigured(format!(
                "the mail template account.{template} is missing"
            )));
        };
        let values = json!({
            "move_ids": [[6, 0, [document_id]]],
            "mail_template_id": template_id,
            "checkbox_send_mail": true,
            "checkbox_download": false,
        });
        Ok(("account.move.send", values))
    }

    /// Reads units, each with the decimal places of its quantities. Since Odoo 20 a unit has no
    /// rounding of its own, and before 19 that can be finer than a line's.
    pub(crate) async fn units(
        &self,
        domain: Value,
        fields: &[&str],
    ) -> Result<Vec<(Json, u32)>, Failure> {
        let of_line = self
            .line_digits("product_uom_qty")
            .await?
            .unwrap_or(Decimal::MAX_SCALE);
        let mut fields = fields.to_vec();
        fields.extend(self.field(UNIT, "rounding").await?.map(|_| "rounding"));
        let with_digits = |unit: Json| {
            let digits =
                decimal(&unit, "rounding").map_or(of_line, |step| step.normalize().scale());
            (unit, digits.min(of_line))
        };
        Ok(self
            .search(UNIT, domain, &fields)
            .await?
            .into_iter()
            .map(with_digits)
            .collect())
    }

    /// Whether a tax names those that it replaces, as it does since Odoo 19. Before that, a fiscal
    /// position has pairs of a tax and its replacement.
    pub(crate) async fn links_taxes(&self) -> Result<bool, Failure> {
        let has_own_taxes =
            |dialect: &Dialect| dialect.field(FISCAL_POSITION, "tax_ids") == Some("tax_ids");
        Ok(self
            .login()
            .await?
            .is_none_or(|login| has_own_taxes(&login.dialect)))
    }

    /// Whether a group of countries can leave out some of their states, as it can since Odoo 19.
    pub(crate) async fn excludes_states(&self) -> Result<bool, Failure> {
        Ok(self.login().await?.is_none())
    }

    /// All fiscal positions, each with these nested fields and its taxes.
    pub(crate) async fn positions_with_taxes(
        &self,
        mut fields: Value,
    ) -> Result<Vec<(Json, PositionTaxes)>, Failure> {
        if self.links_taxes().await? {
            (fields["tax_ids"], fields["is_domestic"]) = (json!({}), json!({}));
            let positions = self
                .search_nested(FISCAL_POSITION, json!([]), fields)
                .await?;
            let with_taxes = |position: Json| {
                let taxes = id_list(&position, "tax_ids").into_iter();
                (position, taxes.map(|tax| (tax, None)).collect())
            };
            return Ok(positions.into_iter().map(with_taxes).collect());
        }

        let positions = self
            .search_nested(FISCAL_POSITION, json!([]), fields)
            .await?;
        let of_positions = json!([["position_id", "in", ids(&positions)]]);
        let fields = ["position_id", "tax_dest_id", "tax_src_id"];
        let pairs = self.search(TAX_PAIR, of_positions, &fields).await?;
        let with_taxes = |position: Json| {
            let taxes = pairs
                .iter()
                .filter(|pair| linked_id(pair, "position_id") == value::id(&position, &["id"]))
                .filter_map(|pair| {
                    Some((
                        linked_id(pair, "tax_dest_id")?,
                        linked_id(pair, "tax_src_id"),
                    ))
                })
                .collect();
            (position, taxes)
        };
        Ok(positions.into_iter().map(with_taxes).collect())
    }

    /// The income account of a product that has none of its own. Before Odoo 19 it's the default of
    /// product categories.
    pub(crate) async fn default_income_account(&self) -> Result<Option<i64>, Failure> {
        const FIELD: &str = "income_account_id";

        if self.field("res.company", FIELD).await?.is_none() {
            return self
                .default_id("product.category", "property_account_income_categ_id")
                .await;
        }

        let domain = json!([["id", "=", self.company_id().await?]]);
        let companies = self.search("res.company", domain, &[FIELD]).await?;
        Ok(companies.iter().find_map(|one| linked_id(one, FIELD)))
    }

    /// The field with the place where a stock move's goods end up.
    pub(crate) async fn final_location_field(&self) -> Result<&'static str, Failure> {
        self.name_since_20(STOCK_MOVE, FINAL_LOCATION).await
    }

    /// The field with the unit of a kit's component.
    pub(crate) async fn kit_unit_field(&self) -> Result<&'static str, Failure> {
        self.name_since_20(KIT_LINE, ["product_uom_id", "uom_id"])
            .await
    }

    /// This server's name for a field that Odoo 20 has renamed.
    async fn name_since_20(
        &self,
        model: &str,
        [in_19, in_20]: [&'static str; 2],
    ) -> Result<&'static str, Failure> {
        let is_renamed =
            self.field(model, in_19).await?.is_none() && self.field(model, in_20).await?.is_some();
        Ok(if is_renamed { in_20 } else { in_19 })
    }

    /// Whether `is_company` stays as we import it. Odoo 20 derives it from the VAT number.
    pub(crate) async fn keeps_company_flag(&self) -> Result<bool, Failure> {
        let flag = self.field("res.partner", "is_company").await?;
        Ok(flag.is_some_and(|flag| flag.get("readonly") != Some(&Json::Bool(true))))
    }

    /// The decimal places to which Odoo rounds a field of a sale's line, if it does.
    async fn line_digits(&self, field: &str) -> Result<Option<u32>, Failure> {
        let description = self.field(SALE_LINE, field).await?.unwrap_or(Json::Null);
        Ok(value::records(&description, "digits")
            .get(1)
            .and_then(|digits| value::id(digits, &[])?.try_into().ok()))
    }
}

/// The translation for one server without the JSON-2 API.
pub(super) struct Dialect {
    pub(super) version: Version,
    changes: Vec<&'static Change>,
}

impl Dialect {
    /// One that knows no changed field until it has [learnt](Dialect::learn) it.
    pub(super) fn new(version: Version) -> Dialect {
        Dialect {
            version,
            changes: Vec::new(),
        }
    }

    /// The fields to ask Odoo for, by model.
    pub(super) fn probes() -> BTreeMap<&'static str, Vec<&'static str>> {
        let mut probes = BTreeMap::<_, Vec<_>>::new();
        for change in CHANGES {
            probes.entry(change.model).or_default().push(change.probe);
        }
        probes
    }

    /// `present` is the result of `fields_get` for the model's probes.
    pub(super) fn learn(&mut self, model: &str, present: &Json) {
        let applies =
            |change: &&Change| change.model == model && present.get(change.probe).is_none();
        self.changes.extend(CHANGES.iter().filter(applies));
    }

    /// The fragment of a record's page below `/web`, if pages have no path of their own.
    pub(super) fn page_fragment(&self, model: &str, id: i64) -> Option<String> {
        (self.version.major == 17).then(|| format!("id={id}&model={model}&view_type=form"))
    }

    /// Translates a call into a method with its positional and its named arguments.
    pub(super) fn call<'a>(
        &self,
        model: &str,
        method: &'a str,
        mut named: Value,
    ) -> (&'a str, Vec<Value>, Value) {
        self.arguments(model, &mut named);
        // Odoo 17 would count the stock of all warehouses. Each version ignores the other's key.
        if let Some(warehouses) = named.pointer("/context/warehouse_id").cloned() {
            named["context"]["warehouse"] = warehouses;
        }
        // Otherwise Odoo returns a dialog, and cancels nothing.
        if (model, method) == (SALE, "action_cancel") {
            named["context"]["disable_cancel_warning"] = true.into();
        }
        let mut take = |name: &str| {
            named
                .as_object_mut()
                .and_then(|named| named.shift_remove(name))
        };
        let ids = take("ids");
        // Modules give these parameters different names.
        let (method, positional) = match (method, self.version.major) {
            ("has_access", 17) => (
                "check_access_rights",
                [take("operation"), Some(false.into())],
            ),
            ("has_access", _) => (method, [Some(json!([])), take("operation")]),
            ("has_group", 17) => (method, [None, take("group_ext_id")]),
            ("default_get", _) => (method, [None, take("fields")]),
            ("create", _) => (method, [None, take("vals_list")]),
            _ => (method, [ids, take("vals")]),
        };
        (method, positional.into_iter().flatten().collect(), named)
    }

    /// Translates the records in a result, however they are nested.
    pub(super) fn result(&self, model: &str, result: &mut Json) {
        match result {
            Json::Array(records) => records
                .iter_mut()
                .for_each(|record| self.result(model, record)),
            Json::Object(fields) => {
                for (name, value) in fields {
                    let is_it = |change: &&&Change| {
                        change.model == model && change.older == Some(name.as_ref())
                    };
                    if let Some(change) = self.changes.iter().find(is_it) {
                        *name = change.field.into();
                    }
                    match newer_value(model, name, value) {
                        Some(newer) => *value = newer,
                        None if name == "records" => self.result(model, value),
                        None => self.result(linked_model(name), value),
                    }
                }
            }
            _ => {}
        }
    }

    /// Odoo's name for a field, or `None` if it has no such field.
    pub(super) fn field<'a>(&self, model: &str, field: &'a str) -> Option<&'a str> {
        let change = self
            .changes
            .iter()
            .find(|change| change.model == model && change.field == field);
        change.map_or(Some(field), |change| change.older)
    }

    /// Like [`Dialect::field`], for a path through linked records.
    fn path(&self, model: &str, path: &str, separator: char) -> Option<String> {
        let Some((first, rest)) = path.split_once(separator) else {
            return self.field(model, path).map(str::to_owned);
        };
        Some(format!(
            "{}{separator}{}",
            self.field(model, first)?,
            self.path(linked_model(first), rest, separator)?
        ))
    }

    fn arguments(&self, model: &str, named: &mut Value) {
        if let Some(Value::Array(fields)) = named.get_mut("fields") {
            let older: Vec<_> = fields
                .iter()
                .map(|field| self.path(model, field.as_str()?, '/'))
                .collect();
            *fields = older.iter().flatten().map(|field| json!(field)).collect();
            // An import loses the cells of a column with the column.
            for row in elements(named.get_mut("data")).filter_map(Value::as_array_mut) {
                let mut columns = older.iter();
                row.retain(|_| columns.next().is_some_and(Option::is_some));
            }
        }
        self.domain(model, named.get_mut("domain"));
        for name in ["specification", "vals", "vals_list"] {
            named
                .get_mut(name)
                .into_iter()
                .for_each(|fields| self.keys(model, fields));
        }
    }

    /// Renames the fields in a specification, or in values and their commands for linked records.
    fn keys(&self, model: &str, value: &mut Value) {
        match value {
            Value::Array(list) => list
                .iter_mut()
                .for_each(|element| self.keys(model, element)),
            Value::Object(fields) => {
                let mut older = Map::new();
                for (name, mut value) in std::mem::take(fields) {
                    self.keys(
                        if name == "fields" {
                            model
                        } else {
                            linked_model(&name)
                        },
                        &mut value,
                    );
                    older.extend(
                        self.field(model, &name)
                            .map(|name| (name.to_owned(), value)),
                    );
                }
                *fields = older;
            }
            _ => {}
        }
    }

    fn domain(&self, model: &str, domain: Option<&mut Value>) {
        for condition in elements(domain).filter_map(Value::as_array_mut) {
            let [Value::String(path), Value::String(operator), value] = condition.as_mut_slice()
            else {
                continue;
            };
            // Odoo is left to reject a field that it lacks: without the condition, more would match.
            let older = self.path(model, path, '.').unwrap_or_else(|| path.clone());
            let mut backwards = path.rsplit('.');
            let field = backwards.next().unwrap_or_default();
            let owner = backwards.next().map_or(model, |link| linked_model(link));
            if operator.ends_with("any") {
                self.domain(linked_model(field), Some(value));
            } else if field == "is_storable" && older != *path {
                let is_wanted = (operator == "=") == (*value == true);
                *operator = String::from(if is_wanted { "=" } else { "!=" });
                *value = json!("product");
            } else {
                add_synonyms(owner, field, operator, value);
            }
            *path = older;
        }
    }
}

fn elements(list: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    list.and_then(Value::as_array_mut).into_iter().flatten()
}

/// The pairs of a newer and an older value of a field.
fn synonyms(model: &str, field: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let of_field = SYNONYMS
        .iter()
        .filter(move |(owner, name, ..)| *owner == model && *name == field);
    of_field.map(|(.., newer, older)| (*newer, *older))
}

/// Makes a condition cover the older names of its values too.
fn add_synonyms(model: &str, field: &str, operator: &mut String, value: &mut Value) {
    for (newer, older) in synonyms(model, field) {
        if *value == newer {
            *operator = String::from(if operator == "=" { "in" } else { "not in" });
            *value = json!([newer]);
        }
        if let Some(values) = value
            .as_array_mut()
            .filter(|values| values.contains(&json!(newer)))
        {
            values.push(json!(older));
        }
    }
}

/// The value that Odoo 19 would have returned, if that is another.
fn newer_value(model: &str, field: &str, value: &Json) -> Option<Json> {
    match (model, field, value) {
        (UNIT, "parent_path", Json::Array(category)) => {
            Some(format!("{}/", category.first()?).into())
        }
        (PRODUCT, "is_storable", Json::Text(kind)) => Some(Json::Bool(kind == "product")),
        (_, _, Json::Text(text)) => synonyms(model, field)
            .find(|(_, older)| older == text)
            .map(|(newer, _)| newer.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use model::json::{self, Json};
    use serde_json::{Value, json};

    use super::{Dialect, Version, on_user_language};

    const RECORDINGS: [&str; 2] = [
        include_str!("../../../../../tests/payloads/odoo/17.json"),
        include_str!("../../../../../tests/payloads/odoo/18.json"),
    ];

    fn exact(value: &Value) -> Json {
        json::parse_response(&value.to_string()).expect("it is JSON")
    }

    #[test]
    fn only_a_user_whose_language_is_not_english_gets_advice() {
        let advice = |lang: Value| on_user_language(&exact(&json!({"lang": lang, "uid": 6})));

        assert!(advice(json!("de_DE")).is_some_and(|text| text.contains("de_DE")));
        for lang in [json!("en_US"), json!("en_GB"), json!(false)] {
            assert_eq!(advice(lang), None);
        }
    }

    #[test]
    fn calls_become_those_that_odoo_accepted_and_results_those_of_19() {
        for recording in RECORDINGS {
            let recording: Value = serde_json::from_str(recording).unwrap();
            let responses = &recording["responses"];
            let mut dialect =
                Dialect::new(Version::read(&exact(&responses["version_info"])).unwrap());
            for model in Dialect::probes().into_keys() {
                dialect.learn(
                    model,
                    &exact(&responses[format!("{model}/fields_get")]["result"]),
                );
            }
            for call in recording["calls"].as_array().unwrap() {
                let (model, method) = call["call"].as_str().unwrap().split_once('/').unwrap();
                assert_eq!(
                    json!(dialect.call(model, method, call["arguments"].clone())),
                    call["sent"]
                );
                let mut result = exact(&call["result"]);
                dialect.result(model, &mut result);
                let expected = exact(call.get("translated").unwrap_or(&call["result"]));
                assert_eq!(
                    result.canonical(),
                    expected.canonical(),
                    "{}",
                    dialect.version
                );
            }
        }
    }
}
