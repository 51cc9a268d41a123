//! The fields of a BFD control packet (RFC 5880 §4.1), shared by the `wire` codec and the session state
//! machine.

use core::fmt;
use core::num::NonZeroU32;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// State of a session (RFC 5880 §4.1, §6.2).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum State {
    /// Switched off by an operator, which is no failure (RFC 5882 §4.1).
    AdminDown,
    /// Nothing, or not enough, is heard of the other system.
    Down,
    /// The other system is heard and does not say yet that it hears us.
    Init,
    /// Both hear each other.
    Up,
}

impl State {
    /// The text that operators read.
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

/// Why a session was last left for another state than Up (RFC 5880 §4.1).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum Diagnostic {
    /// 0: nothing has happened.
    None,
    /// 1.
    DetectionTimeExpired,
    /// 2.
    EchoFailed,
    /// 3.
    NeighborSignaledDown,
    /// 4.
    ForwardingPlaneReset,
    /// 5.
    PathDown,
    /// 6.
    ConcatenatedPathDown,
    /// 7.
    AdministrativelyDown,
    /// 8.
    ReverseConcatenatedPathDown,
    /// 9 to 31, which mean nothing yet.
    Reserved(u8),
}

impl Diagnostic {
    /// The reason that `code`, of five bits, stands for.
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

    /// Its number, at most 31.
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

/// One control packet.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Control {
    /// The sender's state.
    pub state: State,
    /// Why it is not Up, or was not lately.
    pub diagnostic: Diagnostic,
    /// P: the sender asks for an answer with F.
    pub poll: bool,
    /// F: the answer to P.
    pub answers_poll: bool,
    /// D: the sender wants no periodic packets while both are Up.
    pub demand: bool,
    /// So many missing packets in a row are a failure; never 0.
    pub detect_mult: u8,
    /// The sender's name for the session.
    pub my_discriminator: NonZeroU32,
    /// The receiver's, as far as the sender knows it.
    pub your_discriminator: Option<NonZeroU32>,
    /// The sender wants to send this often, in whole microseconds.
    pub desired_min_tx: Duration,
    /// It can take packets this often; zero for none at all.
    pub required_min_rx: Duration,
}
