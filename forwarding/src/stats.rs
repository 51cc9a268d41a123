//! Counters and histograms of the workers.

pub(crate) use forwarding_stats::orphans;
pub use forwarding_stats::{
    counters, flow_records, hits, ipfix, recent_drops, rule_log, sessions, unknown_vlans,
};
