//! Alarm severities, categories and thresholds (RFC 8632).

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// Alarm severity, ordered by urgency.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Severity {
    /// Informational; no action is needed.
    Info,
    /// A warning that needs no immediate action.
    Minor,
    /// Needs immediate action.
    Major,
    /// Service is affected, or will be by the next failure.
    Critical,
}

impl Severity {
    /// Each severity with its keyword in the configuration and in output.
    pub const KEYWORDS: &[(&str, Self)] = &[
        (Self::Info.as_str(), Self::Info),
        (Self::Minor.as_str(), Self::Minor),
        (Self::Major.as_str(), Self::Major),
        (Self::Critical.as_str(), Self::Critical),
    ];

    /// The severity's keyword.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Minor => "minor",
            Self::Major => "major",
            Self::Critical => "critical",
        }
    }
}

/// The subsystem or resource that an alarm concerns.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Category {
    /// Alarms about a machine, or the node as a whole.
    System,
    /// Alarms about an external process that the node depends on.
    Process,
    /// Alarms about a network interface.
    Interface,
    /// Alarms about a metric that exceeds its threshold.
    PlatformStat,
    /// Alarms about a secure vector routing peer.
    Peer,
    /// Alarms about high availability between the two nodes.
    Redundancy,
    /// Alarms about a BGP session.
    BgpNeighbor,
    /// Alarms about the tables of the data plane.
    Platform,
    /// Alarms about the software of a machine.
    Asset,
}

impl Category {
    /// Each category with its keyword in the configuration and in output.
    pub const KEYWORDS: &[(&str, Self)] = &[
        (Self::System.as_str(), Self::System),
        (Self::Process.as_str(), Self::Process),
        (Self::Interface.as_str(), Self::Interface),
        (Self::PlatformStat.as_str(), Self::PlatformStat),
        (Self::Peer.as_str(), Self::Peer),
        (Self::Redundancy.as_str(), Self::Redundancy),
        (Self::BgpNeighbor.as_str(), Self::BgpNeighbor),
        (Self::Platform.as_str(), Self::Platform),
        (Self::Asset.as_str(), Self::Asset),
    ];

    /// The category's keyword.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Process => "process",
            Self::Interface => "interface",
            Self::PlatformStat => "platform-stat",
            Self::Peer => "peer",
            Self::Redundancy => "redundancy",
            Self::BgpNeighbor => "bgp-neighbor",
            Self::Platform => "platform",
            Self::Asset => "asset",
        }
    }
}

/// The thresholds at which an alarm on a percentage metric is raised and cleared.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Thresholds {
    /// The value at or above which the alarm is raised.
    pub trigger_percent: u8,
    /// How long the value must stay at or above `trigger_percent` to raise the alarm.
    pub trigger_after: Duration,
    /// The value at or below which the alarm is cleared.
    pub clear_percent: u8,
    /// How long the value must stay at or below `clear_percent` to clear the alarm.
    pub clear_after: Duration,
}
