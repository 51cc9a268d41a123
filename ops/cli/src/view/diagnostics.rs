//! The output of ping, traceroute and `clear arp`.

use proto::HasReplyHeader as _;
use proto::ops::{ClearNeighborsReply, EchoResult, PingReply, TracerouteHop, TracerouteReply};

use super::{View, ViewOptions, reply_heading};

pub(crate) fn ping_heading(reply: &PingReply) -> String {
    let path = match &reply.decision {
        Some(decision) => decision.render_body(ViewOptions::ALL_ROWS),
        None => format!(
            "Ping {} from {} via {} on {}",
            reply.destination, reply.source, reply.next_hop, reply.interface
        ),
    };
    format!("{}\n{path}\n", reply_heading(reply.stamp()))
}

/// Formats one line per ping result, numbered from `earlier` + 1.
pub(crate) fn ping_lines(earlier: usize, probes: &[EchoResult]) -> String {
    let line = |(number, probe): (usize, &EchoResult)| {
        let time = probe.rtt_us.map(format_us_as_ms);
        let details = [
            probe.from.as_ref().map(|it| format!(" from {it}")),
            probe.mtu.map(|it| format!(" mtu={it}")),
            probe.ttl.map(|it| format!(" ttl={it}")),
            time.map(|it| format!(" time={it} ms")),
        ];
        let details = details.map(Option::unwrap_or_default).concat();
        format!("{number:>3}  {}{details}\n", probe.outcome)
    };
    (earlier + 1..).zip(probes).map(line).collect()
}

pub(crate) fn ping_summary(reply: &PingReply) -> String {
    let replies = reply.probes.iter().filter(|it| it.outcome == "reply");
    let times: Vec<u64> = replies.filter_map(|it| it.rtt_us).collect();
    let (sent, received) = (reply.probes.len(), times.len());
    let Some(loss) = ((sent - received) * 100).checked_div(sent) else {
        return "No request was sent.\n".to_owned();
    };
    let range = times.iter().min().zip(times.iter().max());
    let rtt = range.map(|(min, max)| {
        let all = [*min, times.iter().sum::<u64>() / received as u64, *max];
        format!(", min/avg/max {} ms", all.map(format_us_as_ms).join("/"))
    });
    let rtt = rtt.unwrap_or_default();
    format!("{sent} sent, {received} received, {loss}% loss{rtt}\n")
}

impl View for TracerouteReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let hops: String = self.hops.iter().map(hop_line).collect();
        format!(
            "Traceroute to {} from {} via {} on {}\n{hops}",
            self.destination, self.source, self.next_hop, self.interface
        )
    }
}

fn hop_line(hop: &TracerouteHop) -> String {
    let (mut words, mut last) = (vec![format!("{:>3}", hop.ttl)], None);
    for probe in &hop.probes {
        if let Some(from) = &probe.from
            && last.replace(from) != Some(from)
        {
            words.push(from.clone());
        }
        words.extend(probe.rtt_us.map(|it| format!("{} ms", format_us_as_ms(it))));
        match probe.outcome.as_str() {
            "reply" | "time-exceeded" => {}
            "timeout" => words.push("*".to_owned()),
            error => words.push(format!("({error})")),
        }
    }
    words.join("  ") + "\n"
}

fn format_us_as_ms(time_us: u64) -> String {
    format!("{}.{:03}", time_us / 1000, time_us % 1000)
}

impl View for ClearNeighborsReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!("Neighbor entries cleared: {}\n", self.cleared)
    }
}
