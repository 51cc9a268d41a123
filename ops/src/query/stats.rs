//! Parses `show stats` arguments into a selection of metrics. The path names a metric family or a part of
//! one, separated by spaces or slashes.
//!
//! ```text
//! process thread cpu   process-name highway thread-name SessionProc-00
//! └──── path ──────┘   └────────── labels, each with a value ────────┘
//! ```

use std::collections::BTreeSet;

use proto::ops::{Stat, StatsReply};
use types::stat::Family;

/// Why the arguments select no metrics.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum UnknownStats {
    /// They begin with no path.
    #[error("unknown statistics '{words}'; available: {}", paths(.words))]
    Path {
        /// What was asked for.
        words: String,
    },
    /// A label that these figures do not have.
    #[error(
        "'{label}' is neither a metric nor a label of these statistics; expected one of: {known}"
    )]
    Label {
        /// What was asked for.
        label: String,
        /// Those that there are.
        known: String,
    },
    /// Nothing has this value.
    #[error("unknown {label} '{value}'; available: {known}")]
    Choice {
        /// The label.
        label: &'static str,
        /// What was asked for.
        value: String,
        /// Those that there are.
        known: String,
    },
    /// The last label has no value.
    #[error("missing value after '{label}'")]
    Value {
        /// The label.
        label: String,
    },
}

/// The family that `words` begin with, or are the beginning of alone, and the words behind it.
fn family_of(words: &[String]) -> Option<(Family, &[String])> {
    let behind = |family: Family| {
        let mut rest = words.iter();
        let is_meant = family
            .table()
            .path
            .split('/')
            .all(|known| rest.next().is_some_and(|word| word == known));
        is_meant.then_some((family, rest.as_slice()))
    };
    Family::ALL.into_iter().find_map(behind).or_else(|| {
        let mut begun = begun_by(&words.join(" "));
        Some((begun.next().filter(|_| begun.next().is_none())?, &[][..]))
    })
}

/// The families whose paths go on behind `words`.
fn begun_by(words: &str) -> impl Iterator<Item = Family> + use<> {
    let beginning = words.replace(' ', "/") + "/";
    Family::ALL
        .into_iter()
        .filter(move |it| it.table().path.starts_with(&beginning))
}

/// Those that `words` begin, or else all.
fn paths(words: &str) -> String {
    let begun: Vec<_> = begun_by(words).collect();
    let families = if begun.is_empty() {
        &Family::ALL[..]
    } else {
        &begun
    };
    let paths = families
        .iter()
        .map(|it| format!("'{}'", it.table().path.replace('/', " ")));
    paths.collect::<Vec<_>>().join(", ")
}

/// The words that may follow the beginning of a metric's name.
fn following(family: Family, metric: &str) -> String {
    let names: Vec<_> = family.metrics().map(types::stat::Metric::words).collect();
    let mut next: Vec<_> = names
        .iter()
        .filter_map(|name| name.strip_prefix(metric)?.split(' ').next())
        .collect();
    next.dedup();
    next.extend(family.table().labels);
    next.join(", ")
}

/// A metric family, with the selected metrics and labels.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Selection {
    /// Which figures.
    pub family: Family,
    /// How the names of the metrics begin; a blank follows each word.
    metric: String,
    /// Place of a label, and the value that it has to have.
    wanted: Vec<(usize, String)>,
}

impl Selection {
    /// Reads the words of a question.
    pub fn parse(words: &[String]) -> Result<Self, UnknownStats> {
        let (first, rest) = words
            .split_first()
            .map_or(("", words), |(first, rest)| (first.as_str(), rest));
        let first = first
            .strip_prefix("/stats/")
            .unwrap_or(first)
            .split('/')
            .map(str::to_owned);
        let words: Vec<_> = first.chain(rest.iter().cloned()).collect();
        let (family, mut rest) = family_of(&words).ok_or_else(|| UnknownStats::Path {
            words: words.join(" "),
        })?;
        let mut metric = String::new();
        while let [word, more @ ..] = rest {
            let longer = format!("{metric}{word} ");
            if !family
                .metrics()
                .any(|it| (it.words() + " ").starts_with(&longer))
            {
                break;
            }
            (metric, rest) = (longer, more);
        }
        let mut wanted = Vec::new();
        for pair in rest.chunks(2) {
            let [label, rest @ ..] = pair else {
                continue;
            };
            let place = family
                .table()
                .labels
                .iter()
                .position(|known| known == label);
            let place = place.ok_or_else(|| UnknownStats::Label {
                label: label.clone(),
                known: following(family, &metric),
            })?;
            let [value] = rest else {
                return Err(UnknownStats::Value {
                    label: label.clone(),
                });
            };
            wanted.push((place, value.clone()));
        }
        Ok(Self {
            family,
            metric,
            wanted,
        })
    }

    /// Whether the series of `metric`, in words, with these values of its labels is among those that are wanted.
    pub fn admits(&self, metric: &str, labels: &[String]) -> bool {
        let mut wanted = self.wanted.iter();
        format!("{metric} ").starts_with(&self.metric)
            && wanted.all(|(place, value)| labels.get(*place) == Some(value))
    }

    /// The reply: what was chosen of `stats`, by metric and labels. A value that none of them has is an error, as long as there
    /// are any.
    pub fn reply(&self, stats: Vec<Stat>) -> Result<StatsReply, UnknownStats> {
        for (place, value) in &self.wanted {
            let values = stats.iter().filter_map(|stat| stat.labels.get(*place));
            let known: BTreeSet<_> = values.map(String::as_str).collect();
            if !known.is_empty() && !known.contains(value.as_str()) {
                return Err(UnknownStats::Choice {
                    label: self
                        .family
                        .table()
                        .labels
                        .get(*place)
                        .copied()
                        .unwrap_or_default(),
                    value: value.clone(),
                    known: known.into_iter().collect::<Vec<_>>().join(", "),
                });
            }
        }
        let is_wanted = |stat: &Stat| self.admits(&stat.metric, &stat.labels);
        let mut stats: Vec<_> = stats.into_iter().filter(is_wanted).collect();
        stats.sort_by(|one, other| (&one.metric, &one.labels).cmp(&(&other.metric, &other.labels)));
        Ok(StatsReply {
            title: self.family.table().title.to_owned(),
            labels: self
                .family
                .table()
                .labels
                .iter()
                .map(ToString::to_string)
                .collect(),
            stats,
            ..StatsReply::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<Selection, UnknownStats> {
        let words: Vec<_> = words.split(' ').map(str::to_owned).collect();
        Selection::parse(&words)
    }

    #[test]
    fn labels_choose_among_the_figures_of_a_path() {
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
            let reply = parse(words).unwrap().reply(stats.clone()).unwrap();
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
            other.reply(stats.clone()).unwrap_err().to_string(),
            "unknown thread-name 'c'; available: a, b"
        );
    }

    #[test]
    fn words_that_choose_nothing_are_answered_with_those_that_do() {
        let why = |words: &str| parse(words).unwrap_err().to_string();
        assert!(
            why("process thred")
                .contains("'traffic-eng internal-application', 'aggregate-session node'")
        );
        assert!(why("process thread thread SessionProc-00").ends_with("process-name, thread-name"));
        assert!(why("process thread thread-name").contains("missing value after 'thread-name'"));
        assert!(Selection::parse(&[]).is_err());
        assert_eq!(parse("process").unwrap().family, Family::Threads);
        assert!(why("aggregate-session").ends_with("'aggregate-session by-network-interface'"));
    }
}
