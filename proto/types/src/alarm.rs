//! Alarm severities, categories and thresholds (RFC 8632).

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// Alarm severity, ordered by urgency.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Severity {
    /// Nobody has to.
    Info,
    /// A warning.
    Minor,
    /// Now.
    Major,
    /// Service is affected, or will be by the next failure.
    Critical,
}

impl Severity {
    /// Each with the word that operators type and read.
    pub const WORDS: &[(&str, Self)] = &[
        (Self::Info.as_str(), Self::Info),
        (Self::Minor.as_str(), Self::Minor),
        (Self::Major.as_str(), Self::Major),
        (Self::Critical.as_str(), Self::Critical),
    ];

    /// That word.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Minor => "minor",
            Self::Major => "major",
            Self::Critical => "critical",
        }
    }
}

/// What an alarm is about.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Category {
    /// A machine, or the node as a whole.
    System,
    /// A program beside the node's own.
    Process,
    /// A link.
    Interface,
    /// A figure that is beyond its threshold.
    PlatformStat,
    /// Another router of secure vector routing.
    Peer,
    /// What makes two nodes one router.
    Redundancy,
    /// A BGP session.
    BgpNeighbor,
    /// The tables of the data plane.
    Platform,
    /// The software of a machine.
    Asset,
}

impl Category {
    /// Each with the word that operators type and read.
    pub const WORDS: &[(&str, Self)] = &[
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

    /// That word.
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

/// When a figure in percent is too high, and when it is so no more.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Thresholds {
    /// At or above this …
    pub trigger_percent: u8,
    /// … for so long, the alarm is raised.
    pub trigger_window: Duration,
    /// At or below this …
    pub clear_percent: u8,
    /// … for so long, it is cleared.
    pub clear_window: Duration,
}
