//! Charts, which the templates render as SVG. Each comes with its numbers as text, for screen
//! readers.

use askama::Template;
use askama::filters::HtmlSafe;
use chrono::TimeDelta;

/// The width of a full bar, in SVG units.
const WIDTH: i64 = 240;

/// A histogram of durations, with one row per bucket.
#[derive(Template)]
#[template(path = "chart_spans.html")]
pub struct Histogram {
    pub title: &'static str,
    rows: Vec<Row>,
}

impl HtmlSafe for Histogram {}

struct Row {
    label: &'static str,
    count: i64,
    width: i64,
}

/// The upper bound of each bucket in seconds, and its label.
const BUCKETS: [(i64, &str); 6] = [
    (10, "up to 10 s"),
    (60, "up to 1 min"),
    (600, "up to 10 min"),
    (3_600, "up to 1 h"),
    (86_400, "up to 1 day"),
    (i64::MAX, "longer"),
];

impl Histogram {
    /// Counts the durations per bucket.
    pub fn of(title: &'static str, spans: impl Iterator<Item = TimeDelta>) -> Histogram {
        let mut counts = [0_i64; BUCKETS.len()];
        for span in spans {
            let row = BUCKETS
                .iter()
                .position(|(limit, _)| span.num_seconds() <= *limit);
            counts[row.expect("the last bucket is unbounded")] += 1;
        }
        let max = counts.iter().copied().max().unwrap_or_default().max(1);
        let rows = BUCKETS.iter().zip(counts);
        let rows = rows
            .map(|((_, label), count)| Row {
                label,
                count,
                width: scale(count, max, WIDTH),
            })
            .collect();
        Histogram { title, rows }
    }

    /// Whether all buckets are empty.
    pub fn is_empty(&self) -> bool {
        self.rows.iter().all(|row| row.count == 0)
    }
}

/// One column of a column chart, in SVG units.
pub struct Column {
    /// The left edge.
    pub x: i64,
    /// The top edge.
    pub y: i64,
    pub height: i64,
    /// The value that it stands for.
    pub count: i64,
}

/// The height of the chart.
const HEIGHT: i64 = 100;

/// Lays out one column per count, ten units apart. `max` is the count at full height, so that several
/// charts can share a scale.
pub fn columns(counts: &[i64], max: i64) -> Vec<Column> {
    let column = |(index, count): (i64, &i64)| {
        let height = scale(*count, max.max(1), HEIGHT);
        Column {
            x: index * 10 + 1,
            y: HEIGHT - height,
            height,
            count: *count,
        }
    };
    (0..).zip(counts).map(column).collect()
}

/// The top of an axis that reaches `max`: a round number with a whole half.
pub fn axis_top(max: i64) -> i64 {
    let mut round =
        (0..18).flat_map(|exponent| [2, 4, 6, 8, 10].map(|digit| digit * 10_i64.pow(exponent)));
    round.find(|top| *top >= max).unwrap_or(max)
}

/// Scales `count` from `0..=max` to `0..=whole`. A non-zero count is always visible.
fn scale(count: i64, max: i64, whole: i64) -> i64 {
    if count == 0 {
        0
    } else {
        (count * whole / max).max(1)
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::{Histogram, columns};

    #[test]
    fn each_duration_falls_into_one_bucket() {
        let spans = Histogram::of(
            "t",
            [0, 10, 11, 4_000, 1_000_000]
                .into_iter()
                .map(TimeDelta::seconds),
        );
        let counts: Vec<i64> = spans.rows.iter().map(|row| row.count).collect();
        assert_eq!(counts, [2, 1, 0, 0, 1, 1]);
        assert_eq!(
            (
                spans.rows[0].width,
                spans.rows[1].width,
                spans.rows[2].width
            ),
            (240, 120, 0)
        );
    }

    #[test]
    fn one_order_among_thousands_can_be_seen() {
        let heights: Vec<i64> = columns(&[0, 1, 5_000], 5_000)
            .iter()
            .map(|column| column.height)
            .collect();
        assert_eq!(heights, [0, 1, 100]);
    }

    #[test]
    fn an_axis_ends_at_a_round_number() {
        assert_eq!([0, 2, 7, 11, 430].map(super::axis_top), [2, 2, 8, 20, 600]);
    }
}
