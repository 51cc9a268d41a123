//! Counters and histograms of the workers.

pub mod counters;
pub mod flow_records;
pub mod hits;
pub mod ipfix;
pub mod orphans;
pub mod recent_drops;
pub mod rule_log;
pub mod sessions;
pub mod unknown_vlans;
