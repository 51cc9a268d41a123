//! Formats the demo result as failover timelines and as JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};

use super::DemoArgs;
use super::round::DemoRound;
use crate::load::TrafficTotals;
use crate::traffic::ProbeReport;

/// The results of all rounds of the demo.
#[derive(Debug)]
pub(super) struct DemoReport {
    requested_connections: u64,
    rounds: Vec<DemoRound>,
    final_totals: TrafficTotals,
}

impl DemoReport {
    pub(super) fn new(
        args: &DemoArgs,
        rounds: Vec<DemoRound>,
        final_totals: TrafficTotals,
    ) -> Self {
        Self {
            requested_connections: u64::from(args.connections),
            rounds,
            final_totals,
        }
    }

    /// Whether every session survived without data corruption.
    pub(super) fn all_sessions_survived(&self) -> bool {
        self.failed_check_messages().is_empty()
    }

    /// Describes each failed check of the demo in one sentence.
    fn failed_check_messages(&self) -> Vec<String> {
        let mut failures = Vec::new();
        let tcp = &self.final_totals.tcp;
        if tcp.opened < self.requested_connections {
            failures.push(format!(
                "{} of {} TCP connections never opened",
                tcp.refused, self.requested_connections
            ));
        }
        if tcp.alive < tcp.opened {
            let deaths: Vec<_> = self
                .final_totals
                .tcp_failures
                .iter()
                .map(|(why, count)| format!("{count} {why}"))
                .collect();
            let dead = tcp.opened - tcp.alive;
            failures.push(format!(
                "{dead} TCP connections died ({})",
                deaths.join("; ")
            ));
        }
        if tcp.corrupt + self.final_totals.udp_corrupt > 0 {
            failures.push(format!(
                "corrupt data: {} TCP blocks, {} UDP datagrams",
                tcp.corrupt, self.final_totals.udp_corrupt
            ));
        }
        if self.final_totals.udp_duplicates > 0 {
            failures.push(format!(
                "{} UDP datagrams arrived twice: two nodes forwarded at once",
                self.final_totals.udp_duplicates
            ));
        }
        for round in &self.rounds {
            let names = ["the UDP session", "the IPv4 ping", "the IPv6 ping"];
            for (name, answered) in names.into_iter().zip(round.answered) {
                if !answered {
                    failures.push(format!(
                        "{name} was not answered after round {}",
                        round.number
                    ));
                }
            }
            if round.tcp_proven < round.tcp.alive {
                let silent = round.tcp.alive - round.tcp_proven;
                failures.push(format!(
                    "{silent} TCP connections stalled after round {}",
                    round.number
                ));
            }
        }
        failures
    }

    /// The summary printed at the end of the demo.
    pub(super) fn summary_text(&self) -> String {
        let tcp = &self.final_totals.tcp;
        let failures = self.failed_check_messages();
        let mut text = format!(
            "\nTCP   {} of {} connections alive, {} blocks exchanged, {} corrupt\n\
             UDP   {} probes sent, {} lost, longest gap {:.1} ms\n",
            tcp.alive,
            self.requested_connections,
            tcp.exchanged,
            tcp.corrupt,
            self.final_totals.udp.sent,
            self.final_totals.udp.lost,
            self.final_totals.udp.longest_gap_ms,
        );
        if failures.is_empty() {
            let times = if self.rounds.len() == 1 {
                "once"
            } else {
                "each time"
            };
            let _infallible = write!(
                text,
                "\nThe active router was killed {times}, and all sessions survived."
            );
        }
        for failure in failures {
            let _infallible = write!(text, "\nFAILED: {failure}");
        }
        text
    }

    /// The report as the JSON object that scripts rely on.
    pub(super) fn to_json(&self) -> Value {
        let first = self.rounds.first();
        let (tcp, udp) = (&self.final_totals.tcp, &self.final_totals.udp);
        json!({
            "tcp": { "opened": tcp.opened, "alive": tcp.alive, "corrupt": tcp.corrupt,
                     "exchanged": tcp.exchanged },
            "udp": { "sent": udp.sent, "lost": udp.lost, "longest_gap_ms": udp.longest_gap_ms,
                     "corrupt": self.final_totals.udp_corrupt, "duplicates": self.final_totals.udp_duplicates },
            "sessions": { "before": first.map_or(0, |round| round.sessions.active_before),
                          "after": self.rounds.last().map_or(0, |round| round.sessions.after) },
            "phases_ms": first.map(|round| round.phases_ms),
            "rounds": self.rounds,
            "failures": self.failed_check_messages(),
        })
    }
}

impl DemoRound {
    /// Formats the round as a human-readable failover timeline.
    pub(super) fn format_timeline(&self) -> String {
        let mut text = String::new();
        let mut line = |what: &str, value: &str| {
            // Writing to a string cannot fail.
            let _infallible = writeln!(text, "         {what:<32} {value}");
        };
        line(&format!("node {} killed", self.killed), "0.0 ms");
        let mut phases = self.phases_ms.labelled_phase_times_ms();
        phases.sort_by(|(_, one), (_, other)| {
            one.partial_cmp(other).unwrap_or(std::cmp::Ordering::Equal)
        });
        for (name, at) in phases {
            let at = at.map_or_else(|| "not reported".to_owned(), |at| format!("{at:.1} ms"));
            line(&format!("node {}: {name}", self.survivor), &at);
        }
        if !self.cause.is_empty() {
            line("cause", &self.cause);
        }
        line("UDP probe, 1 kHz", &format_probe(&self.udp));
        line("ping IPv4, 50 Hz", &format_probe(&self.ping_v4));
        line("ping IPv6, 50 Hz", &format_probe(&self.ping_v6));
        line(
            "TCP",
            &format!(
                "{} of {} alive, {} corrupt, longest stall {} ms",
                self.tcp.alive, self.tcp.opened, self.tcp.corrupt, self.tcp.longest_stall_ms
            ),
        );
        let sessions = &self.sessions;
        line(
            "sessions",
            &format!(
                "{} on node {} and {} on node {} before, {} on node {} after",
                sessions.active_before,
                self.killed,
                sessions.standby_before,
                self.survivor,
                sessions.after,
                self.survivor
            ),
        );
        text.trim_end().to_owned()
    }
}

fn format_probe(report: &ProbeReport) -> String {
    format!(
        "{} lost, longest gap {:.1} ms",
        report.lost, report.longest_gap_ms
    )
}
