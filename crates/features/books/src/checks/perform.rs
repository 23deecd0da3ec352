//! Carries out the plan for one sale. Most actions become commands, under keys that are derived
//! from the change, so that a repeated check has no effect.

use std::sync::Arc;

use ledger::comparison::Comparison;
use ledger::sale::Sale;
use ledger::{LedgerEvent, Returns};
use model::body::Body;
use model::order::id::ORDER_ID;
use order_service::access::api_key::{Scope, internal};
use order_service::commands::cancelled_at_erp::CancelledAtErp;
use order_service::commands::create_shipment::CreateShipment;
use order_service::commands::from_shop::FromErp;
use order_service::commands::fulfil_order::FulfilOrder;
use order_service::commands::paid_at_erp::{BookedPayment, PaidAtErp};
use order_service::commands::track_shipment::TrackShipment;
use order_service::commands::{Command, CommandRequest};
use order_service::connections::connection::Connection;
use order_service::connections::connectors;
use order_service::db::{self, Db, DbError, Timestamp};
use order_service::id::{ClientId, OrderId};
use order_service::idempotency::key::IdempotencyKey;
use order_service::idempotency::response::Outcome;
use order_service::issues::{Issue, IssueCode, shipped_from_shop};
use order_service::orders::Update;
use order_service::orders::rows::order::{self, OrderRow};
use order_service::orders::rows::order_check::Verdict;
use order_service::orders::rows::shipment::{self, Shipment, Tracking};
use order_service::problem::{Code, Problem};
use sha2::{Digest, Sha256};

use super::check::Ours;
use super::plan::{self, Action};
use super::throttle::Lane;
use crate::queries::announcements;
use crate::queries::due_checks::DueCheck;

/// The client id of the checks' commands.
pub const CLIENT: &ClientId = internal::CHECKS;

/// The scopes of that client.
pub(super) const SCOPES: &[Scope] = &[CancelledAtErp::SPEC.scope, CreateShipment::SPEC.scope];

/// Brings the orders of one tenant into line with their sales.
pub(super) struct Performer<'a> {
    pub(super) lane: &'a Lane,
    pub(super) erp: &'a Connection,
}

/// What a check has found.
pub(crate) struct Findings {
    /// The order before the check, and its sale.
    pub(crate) ours: Arc<Ours>,
    /// `None` if the order was not ready to be compared.
    pub(crate) comparison: Option<Comparison>,
    /// `None` if the order or its sale is changing, so that the check is to be repeated.
    pub(crate) verdict: Option<Verdict>,
}

impl Performer<'_> {
    /// Performs the plan for a sale that was requested at `read_at`, and stores how it compares with
    /// its order. `sale` is `None` if the ERP does not show it.
    pub(super) async fn sync(
        &self,
        due: &DueCheck,
        sale: Option<Box<Sale>>,
        read_at: Timestamp,
    ) -> Result<Findings, Problem> {
        let (erp, order_id) = (self.erp.clone(), due.order_id.clone());
        let load = move |db: &mut Db| Ours::load(db, &erp, &order_id, sale.as_deref(), read_at);
        let ours = Arc::new(self.read(load).await?.ok_or_else(order::not_found)?);

        let (actions, comparison) = match &ours.sale {
            Some(sale) => {
                let actions = plan::plan(sale, &ours.facts);
                let comparison = plan::comparison(&actions).cloned();
                (actions, comparison)
            }
            None => (Vec::new(), ours.without_sale(self.erp)),
        };

        let mut raised = Vec::new();
        for action in actions {
            raised.extend(Box::pin(self.perform(&ours, action, due)).await?);
        }

        let mut verdict = Some(ours.check.verdict);
        if !raised.is_empty() || !ours.is_known(comparison.as_ref()) {
            let (ours, comparison) = (Arc::clone(&ours), comparison.clone());
            let erp = self.erp.clone();
            let retention = self.lane.retention();
            let store = move |db: &mut Db| ours.store(db, &erp, raised, comparison, retention);
            verdict = self.write(store).await?;
        }

        if let Some(claim) = &ours.claim
            && claim.decision.is_none()
        {
            // Only goods that the ERP still has to ship are a reason to ask.
            let is_open = ours.sale.as_ref().is_some_and(|sale| !sale.is_finished)
                && ours.facts.ledger.stop().is_none();
            let is_settled = comparison.is_some() && verdict.is_some();
            let occasion = shipped_from_shop::Occasion {
                is_due: is_open && is_settled && ours.is_claim_overdue(),
                has_changed: !is_settled || ours.check.checked_at < Some(claim.received_at),
            };
            let shop = claim.shop.clone();
            let ask = move |db: &mut Db| shipped_from_shop::ask(db, &shop, occasion);
            self.write(move |db| db.transaction(db::LOCK_WAIT, ask))
                .await?;
        }

        Ok(Findings {
            ours,
            comparison,
            verdict,
        })
    }

    /// Returns the issue that the action is or leads to.
    async fn perform(
        &self,
        ours: &Ours,
        action: Action,
        due: &DueCheck,
    ) -> Result<Option<Issue>, Problem> {
        let order = &ours.row;
        let order_id = &order.order_id;

        match action {
            Action::Raise(issue) if issue.subject.is_empty() => {
                Ok(Some(issue.subject(&reopening_suffix(order))))
            }
            Action::Raise(issue) => Ok(Some(issue)),
            Action::Compare(_) => Ok(None),
            Action::RecordPayment(amount, paid_at) => {
                let name = format!("{order_id}:paid-{}", order.version);
                let request = CommandRequest {
                    body: BookedPayment { amount, paid_at }
                        .to_json()
                        .to_string()
                        .into(),
                    ..about_order(order_id)
                };
                self.submit::<PaidAtErp>(&name, request).await?;
                Ok(None)
            }
            Action::Cancel => {
                let name = format!("{order_id}:cancelled{}", reopening_suffix(order));
                self.submit::<CancelledAtErp>(&name, about_order(order_id))
                    .await?;
                Ok(None)
            }
            Action::Fulfil => {
                let name = format!("{order_id}:fulfilled-{}", order.version);
                let request = about_order(order_id);
                if self.submit::<FulfilOrder>(&name, request).await?.is_none() {
                    self.count_shipment(due, ours.read_at).await?;
                }
                Ok(None)
            }
            Action::Return(returns) => {
                self.record_returns(order_id.clone(), returns).await?;
                Ok(None)
            }
            Action::Ship(shipment) => {
                let request = with_body(&shipment.to_json());
                let number = shipment.external_shipment_id;
                let name = format!("{order_id}:{number}");

                let rejection = self
                    .submit::<FromErp<CreateShipment>>(&name, request)
                    .await?;
                if rejection.is_none() {
                    self.count_shipment(due, ours.read_at).await?;
                }
                Ok(rejection.map(|rejection| not_recorded(&number, &rejection)))
            }
            Action::Track(number, tracking) => {
                let rejection = self.track(ours, &number, tracking, due).await?;
                Ok(rejection.map(|rejection| not_recorded(&number, &rejection)))
            }
        }
    }

    /// Notes whether a receiver has announced the shipment that the check `due` found at `read_at`.
    async fn count_shipment(&self, due: &DueCheck, read_at: Timestamp) -> Result<(), Problem> {
        if connectors::is_polled(self.erp) {
            return Ok(());
        }

        let (erp, due) = (self.erp.clone(), due.clone());
        let count = move |db: &mut Db| announcements::count_shipment(db, &erp, &due);
        let has_lost_trust = self.write(count).await?;

        let mut next = has_lost_trust.then_some(read_at);
        while let Some(from) = next {
            let tenant_id = self.erp.tenant_id.clone();
            let reschedule = move |db: &mut Db| announcements::reschedule(db, &tenant_id, from);
            next = self.write(reschedule).await?;
        }
        Ok(())
    }

    /// The returned quantities are totals and cause no message, so they need no idempotency key.
    async fn record_returns(&self, order_id: OrderId, returns: Returns) -> Result<(), Problem> {
        let tenant_id = self.erp.tenant_id.clone();

        self.write(move |db| {
            db.transaction(db::LOCK_WAIT, |db| {
                let Some(order) = order::lock(db, &tenant_id, &order_id)? else {
                    return Ok(());
                };

                let now = db.now()?;
                let event = LedgerEvent::Returned(returns);
                match Update::if_current(db, &tenant_id, &order, event)? {
                    Some(update) => update.apply_without_notice(db, now),
                    None => Ok(()),
                }
            })
        })
        .await
    }

    /// Replaces the tracking data of the shipment with this `externalShipmentId`. Returns the
    /// reason of a rejection.
    async fn track(
        &self,
        ours: &Ours,
        number: &str,
        tracking: Tracking,
        due: &DueCheck,
    ) -> Result<Option<String>, Problem> {
        let (tenant_id, order_id) = (self.erp.tenant_id.clone(), due.order_id.clone());
        let load = move |db: &mut Db| shipment::of_orders(db, &tenant_id, &[&order_id]);
        let mut shipments = self.read(load).await?.into_iter();
        let Some(known) = shipments.find(|known| known.external_shipment_id == number) else {
            return Ok(None);
        };

        // A client may have corrected the tracking number. Only a new change of the ERP's shipment
        // overrules that correction. An ERP without a poll does not say what has changed.
        let may_have_changed = due.is_requested() || !connectors::is_polled(self.erp);
        let before: Shipment = order::read(&known.document).map_err(|error| error.problem(""))?;
        if before.tracking_number.is_some() && !may_have_changed {
            return Ok(None);
        }

        // A client has changed the shipment since the sale was read. The next read decides.
        if known.updated_at > ours.read_at {
            return Ok(None);
        }

        // The time of the last change gives a new key to a tracking number that was reverted.
        let changed = known.updated_at.and_utc().timestamp_micros();
        let name = format!("{}:{number}:{changed}", known.order_id);
        let body = TrackShipment::body(&known.order_id, number, tracking);
        self.submit::<FromErp<TrackShipment>>(&name, with_body(&body))
            .await
    }

    /// Submits a command under a [derived key](derived_key). Returns the reason of a rejection,
    /// which holds up nothing. A key in progress fails the check, which is tried again.
    async fn submit<C: Command + Clone>(
        &self,
        name: &str,
        request: CommandRequest,
    ) -> Result<Option<String>, Problem> {
        let tenant_id = self.erp.tenant_id.clone();
        let principal = self
            .write(move |db| internal::of_client(db, &tenant_id, CLIENT, SCOPES))
            .await?;

        let key = derived_key(name, &request.body)?;
        let request = CommandRequest {
            trace_id: uuid::Uuid::new_v4().simple().to_string(),
            ..request
        };

        let (_turn, service) = self.lane.enter().await;
        let rejection = match service.submit::<C>(&principal, &key, request).await? {
            // A command that had succeeded would not be planned again.
            Outcome::Expired(_) => return Ok(Some("It was rejected earlier.".to_owned())),
            Outcome::Replay { response, .. } => response.rejection(),
            outcome => {
                let rejection = outcome.into_stored_response()?.rejection();
                if let Some(rejection) = &rejection {
                    log::warn!(
                        tenant = self.erp.tenant_id.as_str(),
                        command = C::SPEC.name,
                        key:%,
                        detail:% = rejection.detail;
                        "a change in the ERP was rejected"
                    );
                }
                rejection
            }
        };

        match rejection {
            // Another process has recorded the shipment.
            Some(rejection) if rejection.code == Code::DuplicateShipment => Ok(None),
            Some(rejection) => Ok(Some(rejection.detail)),
            None => Ok(None),
        }
    }

    async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        let result = self.lane.read(query).await;
        result.map_err(|error| error.problem(""))
    }

    async fn write<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Db) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Problem> {
        let result = self.lane.write(change).await;
        result.map_err(|error| error.problem(""))
    }
}

/// The key `name:digest`, such as `ord_…:WH/OUT/00017:9f86d081`. Its format must never change.
fn derived_key(name: &str, body: &[u8]) -> Result<IdempotencyKey, Problem> {
    let digest = Sha256::new()
        .chain_update(name)
        .chain_update(body)
        .finalize();
    let readable_name: String = name
        .chars()
        .filter(char::is_ascii_graphic)
        .take(200)
        .collect();

    let key = format!("{readable_name}:{}", hex::encode(&digest[..4]));
    IdempotencyKey::from_headers(&[key.as_bytes()])
}

/// What happens again after an order was reopened needs a new key, and is a new issue. This text
/// makes it new, and is empty for an order that was never reopened.
fn reopening_suffix(order: &OrderRow) -> String {
    match order.reopened_version {
        Some(version) => format!("-{version}"),
        None => String::new(),
    }
}

fn not_recorded(shipment_number: &str, rejection: &str) -> Issue {
    Issue::new(IssueCode::ParcelNotRecorded)
        .subject(shipment_number)
        .value(shipment_number)
        .detail(rejection)
}

fn about_order(order_id: &OrderId) -> CommandRequest {
    CommandRequest {
        parameters: vec![(ORDER_ID.to_owned(), order_id.to_string())],
        ..CommandRequest::default()
    }
}

fn with_body(body: &impl ToString) -> CommandRequest {
    CommandRequest {
        body: body.to_string().into(),
        ..CommandRequest::default()
    }
}
