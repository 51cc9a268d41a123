//! Parses `show stats` arguments into a selection of metrics. The path names a metric family or a part of
//! one, separated by spaces or slashes.
//!
//! ```text
//! process thread cpu   process-name highway thread-name SessionProc-00
//! └──── path ──────┘   └────────── labels, each with a value ────────┘
//! ```

use std::collections::BTreeSet;

use proto::ops::{Stat, StatsReply};
use types::stat::{Metric, MetricFamily};

/// Why the arguments of `show stats` select no metrics.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum StatsSelectionError {
    /// The arguments do not start with the path of a metric family.
    #[error("unknown statistics '{words}'; available: {}", metric_family_suggestions(.words))]
    UnknownPath {
        /// The arguments of `show stats`, as given.
        words: String,
    },
    /// The metric family has no such label.
    #[error(
        "'{label}' is neither a metric nor a label of these statistics; expected one of: {known}"
    )]
    UnknownLabel {
        /// The argument that is neither a metric name nor a label.
        label: String,
        /// The list of valid metric names and labels.
        known: String,
    },
    /// No series has the requested value for a label.
    #[error("unknown {label} '{value}'; available: {known}")]
    UnknownLabelValue {
        /// The label's name.
        label: &'static str,
        /// The requested value.
        value: String,
        /// The list of existing values.
        known: String,
    },
    /// The last label has no value.
    #[error("missing value after '{label}'")]
    MissingLabelValue {
        /// The label's name.
        label: String,
    },
}

/// Finds the family whose path `words` start with, or the only one that they abbreviate. Returns it with the remaining
/// words.
fn parse_metric_family(words: &[String]) -> Option<(MetricFamily, &[String])> {
    let match_family = |family: MetricFamily| {
        let mut rest = words.iter();
        let mut path = family.info().path.split('/');
        let is_match = path.all(|known| rest.next().is_some_and(|word| word == known));
        is_match.then_some((family, rest.as_slice()))
    };
    let exact = MetricFamily::ALL.into_iter().find_map(match_family);
    exact.or_else(|| {
        let mut candidates = families_with_prefix(&words.join(" "));
        let only = candidates.next().filter(|_| candidates.next().is_none())?;
        Some((only, &[][..]))
    })
}

fn families_with_prefix(words: &str) -> impl Iterator<Item = MetricFamily> + use<> {
    let beginning = words.replace(' ', "/") + "/";
    let all = MetricFamily::ALL.into_iter();
    all.filter(move |it| it.info().path.starts_with(&beginning))
}

fn metric_family_suggestions(words: &str) -> String {
    let mut families: Vec<_> = families_with_prefix(words).collect();
    if families.is_empty() {
        families.extend(MetricFamily::ALL);
    }
    let paths = families
        .iter()
        .map(|it| format!("'{}'", it.info().path.replace('/', " ")));
    paths.collect::<Vec<_>>().join(", ")
}

/// Lists the words that may follow the metric name prefix `metric`: further name parts and labels.
fn next_word_suggestions(family: MetricFamily, metric: &str) -> String {
    let names: Vec<_> = family.metrics().map(Metric::display_name).collect();
    let mut next: Vec<_> = names
        .iter()
        .filter_map(|name| name.strip_prefix(metric)?.split(' ').next())
        .collect();
    next.dedup();
    next.extend(family.info().label_names);
    next.join(", ")
}

/// A metric family, with the selected metrics and labels.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StatsSelection {
    /// The selected metric family.
    pub family: MetricFamily,
    /// The prefix of the selected metric names, with a space after each word.
    metric_prefix: String,
    label_filters: Vec<(usize, String)>,
}

impl StatsSelection {
    /// Parses the arguments of `show stats`.
    pub fn parse(words: &[String]) -> Result<Self, StatsSelectionError> {
        let (first, rest) = words
            .split_first()
            .map_or(("", words), |(first, rest)| (first.as_str(), rest));
        let first = first.strip_prefix("/stats/").unwrap_or(first);
        let first = first.split('/').map(str::to_owned);
        let words: Vec<_> = first.chain(rest.iter().cloned()).collect();
        let (family, mut rest) =
            parse_metric_family(&words).ok_or_else(|| StatsSelectionError::UnknownPath {
                words: words.join(" "),
            })?;
        let mut metric_prefix = String::new();
        while let [word, more @ ..] = rest {
            let longer = format!("{metric_prefix}{word} ");
            let mut names = family.metrics().map(|it| it.display_name() + " ");
            if !names.any(|name| name.starts_with(&longer)) {
                break;
            }
            (metric_prefix, rest) = (longer, more);
        }
        let mut label_filters = Vec::new();
        for pair in rest.chunks(2) {
            let [label, rest @ ..] = pair else {
                continue;
            };
            let index = family.info().label_names.iter().position(|it| it == label);
            let index = index.ok_or_else(|| StatsSelectionError::UnknownLabel {
                label: label.clone(),
                known: next_word_suggestions(family, &metric_prefix),
            })?;
            let [value] = rest else {
                let label = label.clone();
                return Err(StatsSelectionError::MissingLabelValue { label });
            };
            label_filters.push((index, value.clone()));
        }
        Ok(Self {
            family,
            metric_prefix,
            label_filters,
        })
    }

    /// Whether the series with the space-separated name `metric` and the label values `labels` is selected.
    pub fn matches(&self, metric: &str, labels: &[String]) -> bool {
        let mut wanted = self.label_filters.iter();
        format!("{metric} ").starts_with(&self.metric_prefix)
            && wanted.all(|(index, value)| labels.get(*index) == Some(value))
    }

    /// Builds the reply from the selected `stats`, sorted by metric and labels. A label value that no series has is an
    /// error, unless there are no series.
    pub fn build_reply(&self, stats: Vec<Stat>) -> Result<StatsReply, StatsSelectionError> {
        let table = self.family.info();
        for (index, value) in &self.label_filters {
            let values = stats.iter().filter_map(|stat| stat.labels.get(*index));
            let known: BTreeSet<_> = values.map(String::as_str).collect();
            if !known.is_empty() && !known.contains(value.as_str()) {
                return Err(StatsSelectionError::UnknownLabelValue {
                    label: table.label_names.get(*index).copied().unwrap_or_default(),
                    value: value.clone(),
                    known: known.into_iter().collect::<Vec<_>>().join(", "),
                });
            }
        }
        let is_wanted = |stat: &Stat| self.matches(&stat.metric, &stat.labels);
        let mut stats: Vec<_> = stats.into_iter().filter(is_wanted).collect();
        stats.sort_by(|one, other| (&one.metric, &one.labels).cmp(&(&other.metric, &other.labels)));
        Ok(StatsReply {
            title: table.title.to_owned(),
            labels: table.label_names.iter().map(ToString::to_string).collect(),
            stats,
            ..StatsReply::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<StatsSelection, StatsSelectionError> {
        let words: Vec<_> = words.split(' ').map(str::to_owned).collect();
        StatsSelection::parse(&words)
    }

    #[test]
    fn path_and_labels_select_the_matching_series() {
        let stat = |metric: &str, thread: &str| Stat {
            metric: metric.to_owned(),
            labels: vec!["highway".to_owned(), thread.to_owned()],
            value: 1.0,
        };
        let stats = vec![
            stat("cpu usage", "b"),
            stat("cpu usage", "a"),
            stat("cpu iowait", "b"),
        ];
        let chosen = |words: &str| {
            let reply = parse(words).unwrap().build_reply(stats.clone()).unwrap();
            let names = reply
                .stats
                .into_iter()
                .map(|stat| (stat.metric, stat.labels[1].clone()));
            names
                .map(|(metric, thread)| format!("{metric} {thread}"))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            chosen("process thread"),
            ["cpu iowait b", "cpu usage a", "cpu usage b"]
        );
        for words in [
            "process thread cpu usage",
            "/stats/process/thread/cpu/usage",
        ] {
            assert_eq!(chosen(words), ["cpu usage a", "cpu usage b"]);
        }
        let of_b = ["cpu iowait b", "cpu usage b"];
        assert_eq!(
            chosen("process thread process-name highway thread-name b"),
            of_b
        );
        let other = parse("process thread thread-name c").unwrap();
        assert_eq!(
            other.build_reply(stats.clone()).unwrap_err().to_string(),
            "unknown thread-name 'c'; available: a, b"
        );
    }

    #[test]
    fn invalid_stats_path_error_lists_the_valid_alternatives() {
        let why = |words: &str| parse(words).unwrap_err().to_string();
        assert!(
            why("process thred")
                .contains("'traffic-eng internal-application', 'aggregate-session node'")
        );
        assert!(why("process thread thread SessionProc-00").ends_with("process-name, thread-name"));
        assert!(why("process thread thread-name").contains("missing value after 'thread-name'"));
        assert!(StatsSelection::parse(&[]).is_err());
        assert_eq!(parse("process").unwrap().family, MetricFamily::Threads);
        assert!(why("aggregate-session").ends_with("'aggregate-session by-network-interface'"));
    }
}
