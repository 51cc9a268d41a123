//! `show stats`: which figures there are, and how words choose among them.
//!
//! ```text
//! process thread process-name highway thread-name SessionProc-00
//! └──── path ───┘└────────── labels, each with a value ────────┘
//! ```

use std::collections::BTreeSet;

use proto::ops::{Stat, StatsReply};

/// Figures with one path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Family {
    /// What each thread does.
    Threads,
    /// What becomes of packets that need a session processor.
    InternalApplication,
    /// Sessions of the node.
    Sessions,
    /// What the failure of each part would cost now.
    WhatIf,
    /// Metadata between this router and its peers.
    Metadata,
    /// Sessions that one of them had lost.
    SessionRecovery,
}

impl Family {
    /// All there are.
    pub const ALL: [Self; 6] = [
        Self::Metadata,
        Self::SessionRecovery,
        Self::WhatIf,
        Self::Threads,
        Self::InternalApplication,
        Self::Sessions,
    ];

    /// The words that name it.
    pub const fn path(self) -> &'static [&'static str] {
        match self {
            Self::Threads => &["process", "thread"],
            Self::InternalApplication => &["traffic-eng", "internal-application"],
            Self::Sessions => &["aggregate-session", "node"],
            Self::WhatIf => &["ha", "what-if"],
            Self::Metadata => &["metadata"],
            Self::SessionRecovery => &["session-recovery"],
        }
    }

    /// What stands above the table.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Threads => "Process Thread Metrics",
            Self::InternalApplication => "Internal Application Traffic Engineering Stats",
            Self::Sessions => "Aggregate Session Stats",
            Self::WhatIf => "Cost of a Failure",
            Self::Metadata => "Metadata Stats",
            Self::SessionRecovery => "Session Recovery Stats",
        }
    }

    /// What tells its figures apart beside their metric.
    pub const fn labels(self) -> &'static [&'static str] {
        match self {
            Self::Threads => &["process-name", "thread-name"],
            Self::InternalApplication => &["internal-application"],
            Self::Sessions => &[],
            Self::WhatIf => &["part", "name"],
            Self::Metadata | Self::SessionRecovery => &["peer"],
        }
    }
}

/// Why words choose nothing.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum UnknownStats {
    /// They begin with no path.
    #[error("there are no statistics '{words}'; there are: {}", paths())]
    Path {
        /// What was asked for.
        words: String,
    },
    /// A label that these figures do not have.
    #[error("'{label}' does not tell these statistics apart; they have: {known}")]
    Label {
        /// What was asked for.
        label: String,
        /// Those that there are.
        known: String,
    },
    /// Nothing has this value.
    #[error("there is no {label} '{value}'; there is: {known}")]
    Choice {
        /// The label.
        label: &'static str,
        /// What was asked for.
        value: String,
        /// Those that there are.
        known: String,
    },
    /// The last label has no value.
    #[error("the value behind '{label}' is missing")]
    Value {
        /// The label.
        label: String,
    },
}

fn paths() -> String {
    Family::ALL
        .map(|family| format!("'{}'", family.path().join(" ")))
        .join(", ")
}

/// A family, and the labels that are wanted of it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Selection {
    /// Which figures.
    pub family: Family,
    /// Place of a label, and the value that it has to have.
    wanted: Vec<(usize, String)>,
}

impl Selection {
    /// Reads the words of a question.
    pub fn parse(words: &[String]) -> Result<Self, UnknownStats> {
        let is_meant = |family: &Family| {
            let path = family.path();
            words.len() >= path.len() && path.iter().zip(words).all(|(known, word)| known == word)
        };
        let family = Family::ALL.into_iter().find(is_meant);
        let family = family.ok_or_else(|| UnknownStats::Path {
            words: words.join(" "),
        })?;
        let mut wanted = Vec::new();
        for pair in words
            .get(family.path().len()..)
            .unwrap_or_default()
            .chunks(2)
        {
            let [label, rest @ ..] = pair else {
                continue;
            };
            let place = family.labels().iter().position(|known| known == label);
            let place = place.ok_or_else(|| UnknownStats::Label {
                label: label.clone(),
                known: family.labels().join(", "),
            })?;
            let [value] = rest else {
                return Err(UnknownStats::Value {
                    label: label.clone(),
                });
            };
            wanted.push((place, value.clone()));
        }
        Ok(Self { family, wanted })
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
                        .labels()
                        .get(*place)
                        .copied()
                        .unwrap_or_default(),
                    value: value.clone(),
                    known: known.into_iter().collect::<Vec<_>>().join(", "),
                });
            }
        }
        let is_wanted = |stat: &Stat| {
            let mut wanted = self.wanted.iter();
            wanted.all(|(place, value)| stat.labels.get(*place) == Some(value))
        };
        let mut stats: Vec<_> = stats.into_iter().filter(is_wanted).collect();
        stats.sort_by(|one, other| (&one.metric, &one.labels).cmp(&(&other.metric, &other.labels)));
        Ok(StatsReply {
            title: self.family.title().to_owned(),
            labels: self
                .family
                .labels()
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
        let of_b = ["cpu iowait b", "cpu usage b"];
        assert_eq!(
            chosen("process thread process-name highway thread-name b"),
            of_b
        );
        let other = parse("process thread thread-name c").unwrap();
        assert_eq!(
            other.reply(stats.clone()).unwrap_err().to_string(),
            "there is no thread-name 'c'; there is: a, b"
        );
    }

    #[test]
    fn words_that_choose_nothing_are_answered_with_those_that_do() {
        let why = |words: &str| parse(words).unwrap_err().to_string();
        assert!(
            why("process thred")
                .ends_with("'traffic-eng internal-application', 'aggregate-session node'")
        );
        assert!(why("process thread thread SessionProc-00").ends_with("process-name, thread-name"));
        assert!(why("process thread thread-name").contains("'thread-name' is missing"));
        assert!(Selection::parse(&[]).is_err());
    }
}
