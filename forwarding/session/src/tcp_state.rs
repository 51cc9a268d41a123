//! The TCP state machine of RFC 7857 §2, which follows flags and checks no sequence numbers.
//!
//! ```text
//!            SYN ─►                ◄─ SYN(+ACK)            ACK                 RST
//!  (nothing) ─────► SynSent ─────────────► SynReceived ─────────► Established ◄────► Reset
//!                      ▲                                              │ FIN     data
//!                 SYN ─►                                              ▼
//!                   TimeWait ◄───────── Closing ◄──────────────── FinWait(side)
//!                            ACK or RST           FIN of the other
//! ```
//!
//! The hosts ignore a RST outside the window (RFC 5961), so further traffic revives the session. Once both FINs have passed,
//! only a SYN of the initiator does. The state is replicated, and needs nothing else after a takeover.

use types::{Direction, TcpState};

/// The kind of a TCP segment, by its flags. PSH, ECE, CWR and URG do not affect the connection state.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum SegmentKind {
    /// A TCP segment with SYN but without ACK.
    Syn,
    /// SYN with ACK.
    SynAck,
    /// ACK with neither SYN, FIN nor RST: data or acknowledgement.
    Ack,
    /// FIN with ACK.
    Fin,
    /// RST, with or without ACK.
    Rst,
}

impl SegmentKind {
    /// All segment kinds.
    pub const ALL: [Self; 5] = [Self::Syn, Self::SynAck, Self::Ack, Self::Fin, Self::Rst];

    /// Classifies the flags byte of a TCP header. Returns `None` for an invalid combination (`DropReason::InvalidTcp`):
    /// two of SYN, FIN and RST at once, or FIN or data without ACK.
    #[inline]
    pub const fn from_flags(flags: u8) -> Option<Self> {
        const FIN: u8 = 0x01;
        const SYN: u8 = 0x02;
        const RST: u8 = 0x04;
        const ACK: u8 = 0x10;
        let ack = flags & ACK != 0;
        match flags & (FIN | SYN | RST) {
            SYN if ack => Some(Self::SynAck),
            SYN => Some(Self::Syn),
            RST => Some(Self::Rst),
            FIN if ack => Some(Self::Fin),
            0 if ack => Some(Self::Ack),
            _ => None,
        }
    }
}

/// The initial TCP state of a session whose first packet is `segment`. Anything but a SYN means that the connection was
/// picked up midstream (`transport-state-enforcement allow`).
pub const fn initial_state(segment: SegmentKind) -> TcpState {
    match segment {
        SegmentKind::Syn => TcpState::SynSent,
        SegmentKind::SynAck | SegmentKind::Ack => TcpState::Established,
        SegmentKind::Fin => TcpState::FinWait(Direction::Forward),
        SegmentKind::Rst => TcpState::Reset,
    }
}

/// The TCP state after `segment` is seen in `direction`.
pub const fn next_state(state: TcpState, direction: Direction, segment: SegmentKind) -> TcpState {
    use Direction::{Forward, Reverse};
    use SegmentKind::{Ack, Fin, Rst, Syn, SynAck};
    use TcpState::{Closing, Established, FinWait, Reset, SynReceived, SynSent, TimeWait};

    match (state, direction, segment) {
        (Closing | TimeWait, _, Ack | Rst) => TimeWait,
        (_, _, Rst) => Reset,
        // The initiator may reuse the five-tuple (RFC 6191). Within a connection, a SYN changes nothing (RFC 5961 §4).
        (Closing | TimeWait | Reset, Forward, Syn) => SynSent,
        // A SYN in return is a simultaneous open (RFC 5382 REQ-2).
        (SynSent, Reverse, Syn | SynAck) | (Reset, Reverse, SynAck) => SynReceived,
        // In `SynSent`, the SYN-ACK took another path, or passed the other node just before a takeover.
        (SynReceived | Reset, _, Ack) | (SynSent, Forward, Ack) => Established,
        (SynReceived | Established | Reset, _, Fin) | (SynSent, Forward, Fin) => FinWait(direction),
        (FinWait(Forward), Reverse, Fin) | (FinWait(Reverse), Forward, Fin) => Closing,
        _ => state,
    }
}

/// Whether the connection has ended, by an orderly close or a reset.
pub const fn is_terminated(state: TcpState) -> bool {
    matches!(state, TcpState::TimeWait | TcpState::Reset)
}
