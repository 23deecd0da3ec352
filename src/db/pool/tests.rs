//! The pool when connections hang, and when callers give up.

use super::*;
use crate::db::pooled::ManageError;

#[test]
fn a_new_connection_that_hangs_is_left_behind_soon_unless_the_last_one_was_slow() {
    use r2d2::ManageConnection;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url =
        DatabaseUrl::Postgres(format!("postgres://shop@{}/orders?connect_timeout=15", silent.local_addr().unwrap()));
    let manager =
        Manager { url, given_up: Vec::new(), is_left: Arc::default(), was_slow: Arc::default(), met: Arc::default() };
    assert!(matches!(manager.connect(), Err(ManageError::Silent)));
    assert!(!manager.was_slow.swap(true, Ordering::Relaxed), "one that hangs is not slow");
    assert!(matches!(manager.connect(), Err(ManageError::Connect(_))), "libpq has come to its own end");
}

#[actix_web::test]
async fn a_pool_whose_connections_hang_makes_new_ones() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_secs(20));
    pool.run(|_| Ok(())).await.expect("the connection is made");
    let hurried = Pool { timeout: Duration::from_secs(2), hung_after: Duration::ZERO, ..pool.clone() };
    let (_never, answer) = std::sync::mpsc::channel::<()>();
    let hung = hurried.run_in(Lane::Reads, "acme", move |_| Ok(answer.recv())).await;
    assert!(matches!(hung, Err(DbError::Unanswered)), "{hung:?}");
    let pool = Pool { hung_after: Duration::ZERO, ..pool };
    pool.run_in(Lane::Reads, "acme", Db::now).await.expect("the one old connection still hangs, and a new one answers");
}

#[actix_web::test]
async fn work_that_waits_goes_on_with_the_new_connections_and_is_watched_there() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    let hurried = Pool { hung_after: Duration::ZERO, ..pool.clone() };
    let (_never, hangs): (Vec<_>, Vec<_>) = (0..2).map(|_| std::sync::mpsc::channel::<()>()).unzip();
    let hang = |hangs: std::sync::mpsc::Receiver<()>| -> Job { Box::new(move |_| hangs.recv().unwrap_or_default()) };
    let _hung: Vec<_> = hangs.into_iter().map(|hangs| pool.enqueue("", Lane::Background, hang(hangs))).collect();
    let renew_twice = async {
        for _ in 0..2 {
            let old = pool.generation();
            while Arc::ptr_eq(&old, &hurried.generation()) {}
        }
    };
    futures_util::future::join(pool.run(Db::now), renew_twice).await.0.expect("it has waited behind two hangs");
}

#[actix_web::test]
async fn statements_that_fail_replace_a_connection_but_not_each_time() {
    use diesel::connection::SimpleConnection;
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    // This fails on each connection but a new one.
    let mark = |db: &mut Db| Ok(crate::on_db!(db, conn => conn.batch_execute("CREATE TEMP TABLE mark (one)"))?);
    let (mut failures, mut connections) = (0, 0);
    while connections < 3 {
        *(if pool.run(mark).await.is_ok() { &mut connections } else { &mut failures }) += 1;
    }
    assert!(failures > 2, "{failures}");
}

#[actix_web::test]
async fn no_work_begins_during_a_pause() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    pool.run(Db::now).await.expect("the connection is made");
    let (pause, (has_begun, begun)) = (Arc::clone(&pool.pause), std::sync::mpsc::channel());
    let mut work = Box::pin(pool.run(move |_| Ok(has_begun.send(()))));
    {
        let _paused = pause.write();
        assert!(futures_util::FutureExt::now_or_never(&mut work).is_none());
        assert!(begun.recv_timeout(Duration::from_millis(200)).is_err());
    }
    assert_eq!(work.await.ok(), Some(Ok(())));
}

#[test]
fn a_generation_that_is_left_behind_closes_the_connections_that_do_not_hang() {
    let home = tempfile::tempdir().unwrap();
    let url = DatabaseUrl::Sqlite(home.path().join("orders.db"));
    let pool = Pool { hung_after: Duration::ZERO, ..Pool::new(&url, 3, Duration::ZERO, &LostAt::default()) };
    let old = pool.generation();
    let [_hangs, late, idle] = [(); 3].map(|()| old.connections.get_timeout(Duration::from_mins(1)).unwrap());
    drop(idle);
    let (_never, answer) = std::sync::mpsc::channel::<()>();
    let _waiting = pool.enqueue("", Lane::Reads, Box::new(move |_| answer.recv().unwrap_or_default()));
    while Arc::ptr_eq(&old, &pool.generation()) {}
    drop(late);
    assert_eq!(old.connections.state().connections, 1);
}

#[test]
fn generations_that_cannot_connect_pass_on_whose_sessions_are_to_be_ended() {
    let url = DatabaseUrl::Postgres("postgres://127.0.0.1:1/none".to_owned());
    let first = Generation::new(&url, 1, None);
    let last = (0..10).fold(Arc::clone(&first), |before, _| Generation::new(&url, 1, Some(&before)));
    assert!(last.given_up.contains(&first.name) && last.given_up.len() < 10, "{:?}", last.given_up);
}

#[actix_web::test]
async fn on_citus_only_one_generation_is_left_behind() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_secs(2));
    let pool = Pool { hung_after: Duration::ZERO, ..pool.on_citus(None) };
    let mut frozen = Vec::new();
    for is_begun in [true, true, false] {
        let (never, answer) = std::sync::mpsc::channel::<()>();
        frozen.push(never);
        let hung = pool.run(move |_| Ok(answer.recv())).await;
        assert_eq!(matches!(hung, Err(DbError::Unanswered)), is_begun, "{hung:?}");
        assert!(pool.is_at_work());
    }
}

#[actix_web::test]
async fn what_is_given_up_in_the_line_is_never_done_and_takes_no_memory() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    let hurried = Pool { timeout: Duration::from_secs(1), ..pool.clone() };
    pool.run(|_| Ok(())).await.expect("the connection is made");

    let (has_begun, begun) = tokio::sync::oneshot::channel();
    let (may_end, end) = std::sync::mpsc::channel();
    let first = actix_web::rt::spawn({
        let hurried = hurried.clone();
        let work = move |_: &mut Db| {
            has_begun.send(()).expect("the test waits for it");
            end.recv().expect("the test lets it end");
            Ok(())
        };
        async move { hurried.run(work).await }
    });
    begun.await.expect("the thread is free");

    let given_up = Arc::new(());
    for goes_away in [false, true] {
        let theirs = Arc::clone(&given_up);
        let waiting = hurried.run(move |_| -> Result<(), DbError> { panic!("{theirs:?} was given up") });
        let timeout = if goes_away { Duration::ZERO } else { Duration::from_mins(1) };
        let answer = tokio::time::timeout(timeout, waiting).await;
        assert!(if goes_away { answer.is_err() } else { matches!(answer, Ok(Err(DbError::Busy))) });
        assert_eq!(Arc::strong_count(&given_up), 1);
    }

    may_end.send(()).expect("the first one still works");
    first.await.expect("it does not panic").expect("what has begun is not given up");
    pool.run(|_| Ok(())).await.expect("the line goes on");
}

#[actix_web::test]
async fn work_that_is_dropped_before_it_begins_is_no_bug_and_a_panic_is_one() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    assert!(matches!(pool.run::<()>(|_| panic!("in the work")).await, Err(DbError::Bug(_))));
    let (_never, answer) = std::sync::mpsc::channel::<()>();
    let _hangs = pool.enqueue("", Lane::Reads, Box::new(move |_| answer.recv().unwrap_or_default()));
    let drop_it = async {
        let mut queue = lock(&pool.queue);
        queue.forget_running();
        drop(queue.start());
    };
    assert!(matches!(futures_util::future::join(pool.run(Db::now), drop_it).await.0, Err(DbError::Busy)));
}

#[actix_web::test]
async fn results_that_nobody_has_taken_hold_up_only_their_own_lane() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    let (has_run, runs) = std::sync::mpsc::channel();
    let job = |has_run: std::sync::mpsc::Sender<()>| {
        Box::pin(pool.run_in(Lane::Reads, "greedy", move |_| Ok(has_run.send(()))))
    };
    let mut crowd: Vec<_> = std::iter::repeat_n(has_run, 100).map(job).collect();
    for job in &mut crowd {
        drop(futures_util::FutureExt::now_or_never(job));
    }
    let (is_last, last) = oneshot::channel();
    let _behind_them = pool.enqueue("greedy", Lane::Reads, Box::new(move |_| is_last.send(()).unwrap()));
    last.await.unwrap();
    assert_eq!(runs.try_iter().count(), 16);
    pool.run_in(Lane::Reads, "other", Db::now).await.expect("it has a share of its own");
}

#[actix_web::test]
async fn patient_work_waits_for_its_turn_only_while_other_work_gets_done() {
    let home = tempfile::tempdir().unwrap();
    let pool = Pool::single(&DatabaseUrl::Sqlite(home.path().join("orders.db")), Duration::from_mins(1));
    let made_at = *lock(&pool.done_at);
    pool.run(Db::now).await.expect("the connection is made");
    assert!(*lock(&pool.done_at) > made_at);
    let hurried = Pool { timeout: Duration::from_millis(10), ..pool.clone() };
    let (patient, (may_end, end)) = (hurried.clone().patient(), std::sync::mpsc::channel::<()>());
    let _slow = pool.enqueue("other", Lane::Reads, Box::new(move |_| end.recv().unwrap_or_default()));
    assert!(matches!(patient.run(Db::now).await, Err(DbError::Busy)), "nothing gets done");
    let request = async {
        // As if other connections went on working.
        *lock(&pool.done_at) += Duration::from_hours(1);
        assert!(matches!(hurried.run(Db::now).await, Err(DbError::Busy)));
        drop(may_end);
    };
    tokio::join!(biased; request, patient.run(Db::now)).1.expect("it has waited longer than the request");
}
