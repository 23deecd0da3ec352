//! Lists what has changed in an ERP, page by page, and puts it on the reading list.

use std::time::Duration;

use chrono::Timelike;
use connector::Failure;
use connector::erp::{ChangeQuery, Changes, Gateway};
use order_service::db::Timestamp;
use order_service::id::TenantId;

use super::reading_list::{OVERLAP, ReadingList};

/// How far back the hourly list goes. A change shows up late after a slow commit, or on a replica.
const LATE: Duration = Duration::from_hours(6);

/// How far back the first of those lists goes each day. It covers a replica that is stuck, or a
/// transaction that is left open, over a long weekend.
const VERY_LATE: Duration = Duration::from_hours(5 * 24);

/// The maximum number of pages of one list in one poll.
const MAX_PAGES: usize = 20_000;

/// After this many failures of one page the list starts over, because earlier pages may have
/// changed.
const PAGE_TRIES: u8 = 10;

/// How far the changes of one ERP are listed.
#[derive(Debug)]
pub(super) struct Listing {
    /// When the last complete list began. This runs ahead of the stored cursor until the checks of
    /// the listed sales are due.
    until: Timestamp,
    /// The ERP's time at the last page, or ours if the ERP does not tell.
    erp_now: Timestamp,
    /// Under a rate limit, a long list would never end if each poll started it over.
    unfinished: Option<Pages>,
}

/// A list that is being read.
#[derive(Debug)]
struct Pages {
    /// The earliest date of a listed change.
    since: Timestamp,
    /// When the first page was requested, by our clock or the ERP's, whichever is behind.
    began: Timestamp,
    /// The gateway's cursor of the next page.
    cursor: Option<String>,
    /// How often the next page has failed.
    failures: u8,
}

/// The ERP whose changes are listed, and our time.
pub(super) struct Source<'a> {
    pub(super) tenant_id: &'a TenantId,
    pub(super) gateway: &'a dyn Gateway,
    pub(super) now: Timestamp,
}

impl Listing {
    /// A listing that continues from the stored cursor.
    pub(super) fn starting_at(cursor: Timestamp) -> Listing {
        Listing {
            until: cursor,
            erp_now: cursor,
            unfinished: None,
        }
    }

    /// The value of the stored cursor, once the checks of all listed sales are due.
    pub(super) fn until(&self) -> Timestamp {
        self.until
    }

    /// A time on the ERP's clock that has passed.
    pub(super) fn erp_now(&self) -> Timestamp {
        self.erp_now
    }

    /// The earliest date that a later list can include.
    pub(super) fn oldest_listed(&self) -> Timestamp {
        // An ERP may drop the fraction of a second from the start of a list.
        self.until - VERY_LATE - Duration::from_secs(1)
    }

    /// Skips what another process has listed and read.
    pub(super) fn catch_up_with(&mut self, cursor: Timestamp) {
        if cursor > self.until {
            *self = Listing::starting_at(cursor);
        }
    }

    /// Lists the changes since the last complete list, once an hour those of the last hours, and
    /// once a day those of the last days.
    pub(super) async fn list(
        &mut self,
        source: &Source<'_>,
        reading_list: &mut ReadingList,
    ) -> Result<(), Failure> {
        let previous = self.until;
        let mut pages = match self.unfinished.take() {
            Some(pages) if pages.failures < PAGE_TRIES => pages,
            _ => Pages::new(previous - OVERLAP, source.now),
        };

        if let Err(failure) = self.read_pages(source, &mut pages, reading_list).await {
            if pages.cursor.is_some() {
                pages.failures += 1;
                self.unfinished = Some(pages);
            }
            return Err(failure);
        }

        if let Some(period) = period_to_list_again(previous, pages.began) {
            let mut late = Pages::new(previous - period, source.now);

            // The next such lists cover this period too, so a failure holds up nothing.
            if let Err(error) = self.read_pages(source, &mut late, reading_list).await {
                let tenant = source.tenant_id.as_str();
                log::warn!(tenant, error:%; "the poll for missed changes failed");
            }
        }

        self.until = pages.began;
        Ok(())
    }

    async fn read_pages(
        &mut self,
        source: &Source<'_>,
        pages: &mut Pages,
        reading_list: &mut ReadingList,
    ) -> Result<(), Failure> {
        for _ in 0..MAX_PAGES {
            let query = ChangeQuery {
                since: pages.since,
                cursor: pages.cursor.as_deref(),
                known: reading_list.known(),
            };
            let Changes {
                changes,
                next,
                erp_time,
                warnings,
            } = source.gateway.changes(query).await?;

            self.erp_now = erp_time.unwrap_or(source.now);
            pages.began = pages.began.min(self.erp_now);

            for change in changes {
                reading_list.add(change, self.until - OVERLAP);
            }
            for warning in warnings {
                let tenant = source.tenant_id.as_str();
                log::warn!(tenant, warning:%; "a change in the ERP was only partly processed");
            }

            if next.is_none() {
                return Ok(());
            }
            if next == pages.cursor {
                break;
            }
            pages.cursor = next;
            pages.failures = 0;
        }

        Err(Failure::NotDelivered(
            "its pagination does not terminate".to_owned(),
        ))
    }
}

/// How far back a poll that began at `now` looks for changes that were not visible in time.
fn period_to_list_again(previous: Timestamp, now: Timestamp) -> Option<Duration> {
    if now.date() != previous.date() {
        return Some(VERY_LATE);
    }
    (now.hour() != previous.hour()).then_some(LATE)
}

impl Pages {
    fn new(since: Timestamp, now: Timestamp) -> Pages {
        Pages {
            since,
            began: now,
            cursor: None,
            failures: 0,
        }
    }
}
