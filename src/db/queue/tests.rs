//! Whose turn it is, with jobs that only say how long they take.

use super::*;

/// Runs so many jobs, one after the other, and returns them. A job is the milliseconds that it takes.
fn run(queue: &mut Queue<u64>, count: usize) -> Vec<u64> {
    let one = |_| {
        let (ticket, job) = queue.start().expect("one waits");
        queue.finish(&ticket, Duration::from_millis(job));
        job
    };
    (0..count).map(one).collect()
}

#[test]
fn slow_work_of_a_tenant_gets_as_much_time_as_quick_work_of_another() {
    let mut queue = Queue::new(1);
    for (tenant_id, job) in [("slow", 100), ("quick", 1)].repeat(400) {
        queue.push(tenant_id, Lane::Commands, job);
    }
    assert_eq!(run(&mut queue, 303).into_iter().filter(|job| *job == 100).count(), 3);
}

#[test]
fn a_tenant_neither_saves_time_up_nor_pays_long_for_one_slow_job() {
    let mut queue = Queue::new(1);
    for job in [60_000, 60_000, 5] {
        queue.push("early", Lane::Commands, job);
    }
    run(&mut queue, 2);
    for _ in 0..10 {
        queue.push("late", Lane::Commands, 400);
    }
    assert_eq!(run(&mut queue, 4), [400, 400, 400, 5]);
}

#[test]
fn a_tenant_rests_after_a_slow_job_only_while_others_have_work() {
    let mut queue = Queue::new(1);
    let mut who_rests = |tenant_id, computed| {
        let ticket = queue.push(tenant_id, Lane::Commands, 0);
        run(&mut queue, 1);
        queue.rest(&ticket, 60 * MAX_DEBT, computed);
        queue.resting.clone().map(|(tenant_id, _)| tenant_id)
    };
    assert_eq!([who_rests("slow", SLOW_JOB), who_rests("waits for the disk", Duration::ZERO)], [None, None]);
    assert_eq!(who_rests("slow", SLOW_JOB).as_deref(), Some("slow"));
    let (_, until) = queue.resting.as_mut().expect("it was just seen");
    assert!(*until <= Instant::now() + MAX_DEBT);
    *until += 3_600 * MAX_DEBT;
    for (tenant_id, job) in [("slow", 900), ("quick", 5)] {
        queue.push(tenant_id, Lane::Commands, job);
    }
    assert!(run(&mut queue, 1) == [5] && queue.start().is_none());
    queue.resting = Some(("slow".to_owned(), Instant::now()));
    assert_eq!(run(&mut queue, 1), [900]);
}

#[test]
fn a_tenant_pays_no_longer_among_many_others() {
    let mut queue = Queue::new(1);
    queue.push("unlucky", Lane::Commands, 2_000);
    run(&mut queue, 1);
    queue.push("unlucky", Lane::Commands, 5);
    for tenant in (0..30).cycle().take(3_000) {
        queue.push(&tenant.to_string(), Lane::Commands, 10);
    }
    assert!(run(&mut queue, 130).contains(&5));
}

/// 200 tenants have work of the service's own, in jobs of 50 ms. One other lane has jobs of 100 ms.
fn beside_a_backlog(tenant_id: &str, lane: Lane) -> Queue<u64> {
    let mut queue = Queue::new(1);
    for tenant in (0..200).cycle().take(1_000) {
        queue.push(&tenant.to_string(), Lane::Background, 50);
        queue.push(tenant_id, lane, 100);
    }
    queue
}

#[test]
fn work_for_all_gets_half_of_the_time_beside_a_backlog() {
    let mut queue = beside_a_backlog("", Lane::Background);
    assert_eq!(run(&mut queue, 10), [100; 10]);
    assert_eq!(run(&mut queue, 150), [50, 100, 50].repeat(50));
}

#[test]
fn a_few_requests_go_before_a_backlog_and_an_import_does_not() {
    let mut queue = beside_a_backlog("importer", Lane::Commands);
    for requests in [EXTRA_TURNS, 1 + EXTRA_TURNS, 1 + EXTRA_TURNS] {
        assert_eq!(run(&mut queue, requests + 200), [vec![100; requests], vec![50; 200]].concat());
    }
}

#[test]
fn what_was_sent_is_recorded_before_more_is_leased() {
    let mut queue = Queue::new(1);
    for tenant in 0..200 {
        queue.push(&tenant.to_string(), Lane::Background, 50);
    }
    for tenant in 0..100 {
        assert_eq!(run(&mut queue, 1), [50]);
        queue.push(&tenant.to_string(), Lane::Records, 200);
        assert_eq!(run(&mut queue, 1), [200]);
    }
}

#[test]
fn lanes_that_have_used_the_same_take_turns() {
    let mut queue = Queue::new(1);
    for tenant in 100..200 {
        for _ in 0..4 {
            queue.push(&tenant.to_string(), Lane::Commands, tenant);
        }
    }
    assert_eq!(run(&mut queue, 300), (100..200).collect::<Vec<_>>().repeat(3));
}

#[test]
fn slow_work_that_overlaps_is_brought_to_an_end_and_holds_up_no_other() {
    let mut queue = Queue::new(4);
    for job in ["slow", "next"] {
        queue.push("greedy", Lane::Reads, job);
    }
    let (slow, _) = queue.start().expect("one waits");
    assert!(!queue.hold_slow(Duration::MAX));
    for job in ["of another, and slow too", "its next"] {
        assert!(queue.hold_slow(Duration::ZERO));
        queue.push("other", Lane::Reads, job);
        assert_eq!(std::iter::from_fn(|| queue.start()).map(|(_, job)| job).collect::<Vec<_>>(), [job]);
    }
    queue.finish(&slow, Duration::ZERO);
    assert!(!queue.hold_slow(Duration::MAX) && queue.start().is_none());
    queue.release();
    assert_eq!(queue.start().map(|(_, job)| job), Some("next"));
}

#[test]
fn no_tenant_takes_all_connections() {
    let mut queue = Queue::new(5);
    for lane in [Lane::Commands, Lane::Reads, Lane::Background].repeat(5) {
        queue.push("greedy", lane, "greedy");
    }
    assert_eq!(std::iter::from_fn(|| queue.start()).count(), 4);
    queue.push("other", Lane::Commands, "other");
    assert_eq!(queue.start().map(|(_, job)| job), Some("other"));
}

#[test]
fn slow_work_of_a_tenant_takes_half_of_the_connections_while_others_have_work() {
    let mut queue = Queue::new(10);
    for _ in 0..20 {
        queue.push("greedy", Lane::Commands, 1);
    }
    queue.start();
    queue.running[0].began_at -= SLOW_JOB;
    queue.shared_at = Some(Instant::now() + 3_600 * MAX_DEBT);
    assert_eq!(std::iter::from_fn(|| queue.start()).count(), 4);
    queue.shared_at = None;
    assert_eq!(std::iter::from_fn(|| queue.start()).count(), 4, "alone, it takes all but one");
    for ticket in queue.running.clone() {
        queue.finish(&ticket, MAX_SLOW_FOR);
    }
    queue.shared_at = Some(Instant::now() + 3_600 * MAX_DEBT);
    assert_eq!(std::iter::from_fn(|| queue.start()).count(), 5, "the next ones begin together");
}

#[test]
fn the_reads_of_a_tenant_take_half_of_the_connections() {
    let mut queue = Queue::new(4);
    for (tenant_id, begin) in [("greedy", 2), ("other", 2), ("third", 0)] {
        for _ in 0..10 {
            queue.push(tenant_id, Lane::Reads, ());
        }
        assert_eq!(std::iter::from_fn(|| queue.start()).count(), begin, "{tenant_id}");
    }
}
