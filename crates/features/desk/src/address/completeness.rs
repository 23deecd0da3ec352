//! What an address needs before it's saved.

use order_service::commands::correct_address::AddressKind;
use order_service::problem::{Code, Problem};

use crate::request::DeskContext;

/// The countries that have no postal codes, or where addresses commonly go without one.
const WITHOUT_POSTAL_CODE: &str = "AE AG AO AW BD BF BH BI BJ BO BQ BS BW BZ CD CF CG CI CK CL CM \
    CO CW DJ DM ER FJ GA GD GH GM GQ GT GY HK HN IE JM KI KM KN KP LC LY ML MO MR MW MZ NG NP NR NU \
    PA QA RW SB SC SL SO SR SS ST SX SY TD TF TG TK TL TO TT TV TZ UG VN VU WS YE ZW";

/// Refuses the submitted address if it lacks a part, and lists all that it lacks.
pub fn check(form: &DeskContext, kind: AddressKind) -> Result<(), Problem> {
    let lacks = |name: &str| form.field(name).is_empty();
    let mut missing = Vec::new();

    if kind == AddressKind::Shipping {
        if ["firstName", "lastName", "company"].into_iter().all(lacks) {
            missing.push("a name or company");
        }

        // The carrier knows where its pickup point is.
        if lacks("pickupPointId") {
            let country = form.field("country");
            let needs_postal_code = !WITHOUT_POSTAL_CODE
                .split(' ')
                .any(|code| code.eq_ignore_ascii_case(country));

            if lacks("lines") {
                missing.push("the street or a pickup point");
            }
            if lacks("postalCode") && needs_postal_code {
                missing.push("the postal code");
            }
            if lacks("city") {
                missing.push("the city");
            }
        }
    }
    if lacks("country") {
        missing.push("the country code, such as DE");
    }

    if missing.is_empty() {
        return Ok(());
    }
    let detail = format!("The address is incomplete. Enter {}.", missing.join("; "));
    Err(Problem::new(Code::InvalidRequest, detail))
}
