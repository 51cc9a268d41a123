//! The fields of a BFD control packet (RFC 5880 §4.1), shared by the `wire` codec and the session state
//! machine.

use core::fmt;
use core::num::NonZeroU32;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// The state of a BFD session (RFC 5880 §4.1, §6.2).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum State {
    /// Administratively disabled, which does not count as a failure (RFC 5882 §4.1).
    AdminDown,
    /// The session is down or has just been created.
    Down,
    /// Packets from the remote system arrive, but it has not yet confirmed that it receives the local system's packets.
    Init,
    /// The session is established in both directions.
    Up,
}

impl State {
    /// The state's name for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::AdminDown => "admin-down",
            Self::Down => "down",
            Self::Init => "init",
            Self::Up => "up",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The BFD diagnostic code: the reason for the session's last state change (RFC 5880 §4.1).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum Diagnostic {
    /// Code 0: no diagnostic.
    None,
    /// Code 1: control detection time expired.
    DetectionTimeExpired,
    /// Code 2: echo function failed.
    EchoFailed,
    /// Code 3: neighbour signalled session down.
    NeighborSignaledDown,
    /// Code 4: forwarding plane reset.
    ForwardingPlaneReset,
    /// Code 5: path down.
    PathDown,
    /// Code 6: concatenated path down.
    ConcatenatedPathDown,
    /// Code 7: administratively down.
    AdministrativelyDown,
    /// Code 8: reverse concatenated path down.
    ReverseConcatenatedPathDown,
    /// Codes 9 to 31, reserved for future use.
    Reserved(u8),
}

impl Diagnostic {
    /// Decodes the diagnostic from the low five bits of `code`.
    pub const fn from_code(code: u8) -> Self {
        match code & 0x1f {
            0 => Self::None,
            1 => Self::DetectionTimeExpired,
            2 => Self::EchoFailed,
            3 => Self::NeighborSignaledDown,
            4 => Self::ForwardingPlaneReset,
            5 => Self::PathDown,
            6 => Self::ConcatenatedPathDown,
            7 => Self::AdministrativelyDown,
            8 => Self::ReverseConcatenatedPathDown,
            reserved => Self::Reserved(reserved),
        }
    }

    /// The diagnostic code on the wire, at most 31.
    pub const fn code(self) -> u8 {
        match self {
            Self::None => 0,
            Self::DetectionTimeExpired => 1,
            Self::EchoFailed => 2,
            Self::NeighborSignaledDown => 3,
            Self::ForwardingPlaneReset => 4,
            Self::PathDown => 5,
            Self::ConcatenatedPathDown => 6,
            Self::AdministrativelyDown => 7,
            Self::ReverseConcatenatedPathDown => 8,
            Self::Reserved(code) => code & 0x1f,
        }
    }
}

/// The fields of a BFD control packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ControlPacket {
    /// The sender's state.
    pub state: State,
    /// The reason for the sender's last state change.
    pub diagnostic: Diagnostic,
    /// The Poll (P) bit: the sender requests a packet with the Final bit.
    pub poll: bool,
    /// The Final (F) bit: this packet answers a poll.
    pub answers_poll: bool,
    /// The Demand (D) bit: the sender wants no periodic packets while both ends are Up.
    pub demand: bool,
    /// The number of consecutive missed packets that counts as a failure; never 0.
    pub detect_mult: u8,
    /// The sender's identifier for the session.
    pub my_discriminator: NonZeroU32,
    /// The receiver's identifier for the session, if the sender has learned it.
    pub your_discriminator: Option<NonZeroU32>,
    /// The sender's desired transmit interval, in whole microseconds.
    pub desired_min_tx: Duration,
    /// The minimum receive interval that the sender supports; zero requests no periodic packets.
    pub required_min_rx: Duration,
}
