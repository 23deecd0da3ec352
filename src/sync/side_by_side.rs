//! The loop of all work that waits for a shop or an ERP: a slow one holds up no other, and none is served twice at a time.

use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::db::DbError;

/// Asks at each `interval` what is `due`, and begins the `work` for each whose `name` is not at work. Runs until it is dropped.
pub(super) async fn run<T: Send + 'static>(
    interval: Duration,
    due: impl AsyncFn() -> Result<Vec<T>, DbError>,
    name: fn(&T) -> String,
    work: impl AsyncFn(T) -> Result<(), DbError> + Clone + Send + 'static,
) {
    let (mut at_work, mut names) = (FuturesUnordered::new(), HashSet::<String>::new());
    let next_due = async |pause: Duration| {
        tokio::time::sleep(pause).await;
        due()
            .await
            .inspect_err(|fault| log::warn!("nothing comes in from shops or ERPs now: {fault}"))
            .unwrap_or_default()
    };
    let contained = async |name: String, one: T| {
        match AssertUnwindSafe(Box::pin(work(one))).catch_unwind().await {
            Ok(Ok(())) => {}
            Ok(Err(fault)) => log::warn!("{name}: it goes on later: {fault}"),
            Err(_) => log::error!("{name}: the task panicked and will be restarted"),
        }
        name
    };
    let mut asking = Box::pin(next_due(Duration::ZERO));
    loop {
        tokio::select! {
            found = &mut asking => {
                asking.set(next_due(interval));
                for one in found {
                    if names.insert(name(&one)) {
                        at_work.push(contained(name(&one), one));
                    }
                }
            }
            Some(ended) = at_work.next() => { names.remove::<String>(&ended); }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[tokio::test]
    async fn a_shop_that_never_answers_holds_up_no_other() {
        let (begins, mut begun) = tokio::sync::mpsc::unbounded_channel();
        let work = async move |shop: u8| {
            begins.send(shop).expect("the test listens");
            if shop == 0 {
                std::future::pending::<()>().await;
            }
            Ok(())
        };
        let after_the_silent_one = async {
            while begun.recv().await != Some(0) {}
            [begun.recv().await, begun.recv().await, begun.recv().await]
        };
        tokio::select! {
            () = super::run(Duration::from_millis(1), async || Ok(vec![0_u8, 1]), u8::to_string, work) => panic!("it has no end"),
            next = after_the_silent_one => assert_eq!(next, [Some(1); 3]),
        }
    }
}
