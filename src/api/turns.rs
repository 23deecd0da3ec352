//! Strangers take turns at a worker of the server. Else thousands of them would each get a step in every round of that worker, and each
//! step of a tenant's request would wait for them all.

use tokio::sync::{mpsc, oneshot};

/// How many turns a worker gives before it looks at its connections again.
const IN_A_ROUND: usize = 8;

/// Ready when the turn has come. Who drops it leaves the line.
pub(super) type Turn = oneshot::Receiver<()>;

/// The line of one worker.
#[derive(Clone)]
pub(super) struct Turns(mpsc::UnboundedSender<oneshot::Sender<()>>);

impl Turns {
    /// A task of its own gives the turns, so that no client can keep one.
    pub(super) fn start() -> Turns {
        let (turns, mut line) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        actix_web::rt::spawn(async move {
            let mut given = 0;
            while let Some(next) = line.recv().await {
                given += usize::from(next.send(()).is_ok());
                if given == IN_A_ROUND {
                    given = 0;
                    tokio::task::yield_now().await;
                }
            }
        });
        Turns(turns)
    }

    pub(super) fn take(&self) -> Turn {
        let (give, turn) = oneshot::channel();
        // Without the task nobody waits.
        drop(self.0.send(give));
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix_web::test]
    async fn a_worker_answers_a_few_strangers_in_each_round() {
        let turns = Turns::start();
        drop([(); 20].map(|()| turns.take()));
        let [first, mut crowd @ ..] = [(); 100].map(|()| turns.take());
        first.await.unwrap();
        assert_eq!(crowd.iter_mut().filter_map(|turn| turn.try_recv().ok()).count(), IN_A_ROUND - 1);
        let [.., last] = crowd;
        last.await.unwrap();
    }
}
