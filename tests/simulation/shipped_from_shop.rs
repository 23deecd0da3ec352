//! A shop whose staff ship from there, in any sequence with all the other events.
//!
//! Besides the oracle's properties, the service validates nothing unpaid, nothing twice and nothing
//! that was ordered after the label. And it leaves no such delivery open without asking staff.

use fastrand::Rng;
use ledger::Fulfilment;

use crate::generator::{Erp, Event, PRODUCTS, Sequence, Step, Webhook};
use crate::shop::Status;
use crate::world::World;
use crate::{MAX_OF_ONE_FLOW, judge, option};

/// The seed's usual sequence on an ERP like Odoo, in which staff ship from the shop at least once.
fn generate(seed: u64) -> Sequence {
    let mut sequence = Sequence::generate(seed);
    sequence.setup.erp = Erp::FollowsLedger;

    let rng = &mut Rng::with_seed(seed);
    let webhook = rng.choice([Webhook::Once, Webhook::Twice, Webhook::Late, Webhook::Lost]);
    let shipping = Step {
        webhook: webhook.unwrap(),
        erp_lags: rng.bool(),
        ..Step::plain(Event::Complete)
    };
    let steps = &mut sequence.steps;
    steps.insert(rng.usize(..=steps.len()), shipping);

    for step in steps {
        if matches!(step.event, Event::Complete) {
            step.event = Event::ShipFromShop;
        }
    }
    sequence
}

/// Plays a sequence. Returns how many deliveries the service has validated, or what is wrong.
fn play(sequence: &Sequence) -> Result<usize, String> {
    let mut world = World::new(sequence.setup, None);
    world.service.shipping.answer(true);
    for step in &sequence.steps {
        world.play(*step);
    }

    let is_every_label_seen = sequence.steps.iter().all(|step| {
        !matches!(step.event, Event::ShipFromShop)
            || matches!(step.webhook, Webhook::Once | Webhook::Twice)
    });
    let verdict = judge(&mut world).map_err(|violation| format!("{violation:?}"));
    let validations = &world.service.shipping.validations;
    match verdict.and_then(|()| check(&world, is_every_label_seen).map_err(str::to_owned)) {
        Ok(()) => Ok(validations.len()),
        Err(wrong) => Err(format!("{wrong}\n{sequence}{world}  {validations:?}")),
    }
}

fn check(world: &World, is_every_label_seen: bool) -> Result<(), &'static str> {
    let (shop, service) = (&world.shop, &world.service);
    let validations = &service.shipping.validations;
    let Some(sale) = &world.sale else {
        return Ok(());
    };

    if validations.iter().any(|one| !one.was_paid) {
        return Err("it validates unpaid goods");
    }
    if validations.len() > shop.labels.len() && !sale.past.was_restored {
        return Err("it validates twice");
    }

    // An edit whose snapshot arrives together with the label's looks as if it had come first.
    let is_too_much = |product: &usize| {
        let labelled = shop.labels.iter().map(|(_, pieces)| pieces[*product]);
        let most = labelled.max().unwrap_or(0);
        validations.iter().any(|one| one.parcel[*product] > most)
    };
    if is_every_label_seen && PRODUCTS.iter().any(is_too_much) {
        return Err("it validates goods that were added later");
    }

    // Goods that are added after the last shipment are the warehouse's to ship.
    let ledger = &service.ledger;
    let is_unrecorded = shop.status == Status::Completed
        && shop.last_parcel != [0, 0]
        && ledger.fulfilment() == Fulfilment::Open
        && sale.ready() != [0, 0];
    if is_unrecorded && !service.shipping.asks_staff && service.open_issues().is_empty() {
        return Err("the warehouse can ship the goods again");
    }
    Ok(())
}

#[test]
fn goods_that_leave_from_the_shop_are_recorded_once_and_never_unpaid() {
    let first = option("SEED", 0);
    let count = option("SEQUENCES", 300).min(MAX_OF_ONE_FLOW);

    let mut validated = 0;
    let mut failures = Vec::new();
    for seed in first..first + count {
        let mut sequence = generate(seed);
        match play(&sequence) {
            Ok(validations) => validated += validations,
            Err(mut wrong) => {
                while let Some((simpler, still_wrong)) = (sequence.simplifications().into_iter())
                    .find_map(|simpler| play(&simpler).err().map(|wrong| (simpler, wrong)))
                {
                    (sequence, wrong) = (simpler, still_wrong);
                }
                failures.push(format!("SEED={seed} SEQUENCES=1: {wrong}"));
            }
        }
    }

    assert!(failures.is_empty(), "{}", failures.join("\n"));
    println!("{count} sequences have validated {validated} deliveries");
    assert!(validated as u64 >= count / 4, "too few sequences ship");
}
