//! Warnings at the top of a delivery's note, where the warehouse sees them.

use connector::Failure;
use model::json::Json;
use serde_json::json;

use super::snapshot::Delivery;
use crate::delivery::PICKING;
use crate::{Session, html};

#[derive(Clone, Copy)]
pub(crate) enum Warning {
    /// The order may not ship. Only this tells a delivery that we have cancelled from one that staff
    /// have given up.
    Stopped,
    /// Lines or money differ from the order.
    Differs,
    /// The delivery does not have the order's address.
    WrongAddress,
}

impl Warning {
    /// A warning is found again by these words, so they must never change.
    fn label(self) -> &'static str {
        match self {
            Warning::Stopped => "Do not ship, stopped by the order service:",
            Warning::Differs => "Check before shipping, the order in the shop differs:",
            Warning::WrongAddress => "Check before shipping, the address in the shop has changed:",
        }
    }

    pub(crate) fn is_on(self, delivery: &Json) -> bool {
        delivery
            .text("note")
            .is_some_and(|note| note.contains(self.label()))
    }

    /// A note with this warning replaced, or removed if there is no `text`.
    fn put(self, note: &str, text: Option<&str>) -> String {
        let rest = match note.split_once(self.label()) {
            Some((before, warning)) => {
                let after = warning.find("</").map_or("", |end| &warning[end..]);
                format!("{before}{after}").replace("<p><strong></strong></p>", "")
            }
            None => note.to_owned(),
        };
        match text {
            Some(text) => format!(
                "<p><strong>{} {}.</strong></p>{rest}",
                self.label(),
                html(text)
            ),
            None => rest,
        }
    }
}

impl Session<'_> {
    /// Sets a warning on deliveries, or removes it if there is no `text`.
    pub(super) async fn warn(
        &self,
        deliveries: Vec<&Delivery>,
        warning: Warning,
        text: Option<&str>,
    ) -> Result<(), Failure> {
        for delivery in deliveries {
            let note = warning.put(delivery.note(), text);
            if note != delivery.note() {
                self.write(
                    PICKING,
                    &[delivery.id],
                    json!({"note": note}),
                    "change the delivery's note",
                )
                .await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Warning;

    #[test]
    fn a_warning_replaces_only_its_own_kind() {
        let note = Warning::Differs.put("<p>Back door</p>", Some("2 < 3"));
        let stopped = Warning::Stopped.put(&note, Some("unpaid"));
        assert_eq!(
            Warning::Stopped.put(&stopped, Some("on hold")),
            stopped.replace("unpaid", "on hold")
        );
        assert_eq!(Warning::Stopped.put(&stopped, None), note);
        assert_eq!(Warning::Differs.put(&note, None), "<p>Back door</p>");
    }
}
