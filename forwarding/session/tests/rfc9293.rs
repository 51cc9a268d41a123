//! Tests of TCP state tracking: every state, direction and segment kind, then whole connections from the figures of RFC
//! 9293 §3.5–3.6.

#![expect(clippy::expect_used, reason = "test helpers panic on failure")]

use session::SegmentKind::{Ack, Fin, Rst, Syn, SynAck};
use session::{SegmentKind, tcp_state};
use types::Direction::{Forward, Reverse};
use types::TcpState::{Closing, Established, FinWait, Reset, SynReceived, SynSent, TimeWait};
use types::{Direction, TcpState};

/// The expected TCP state transitions. Each row has a state, its successors for forward segments, and its successors
/// for reverse segments. The columns are SYN, SYN-ACK, ACK or data, FIN and RST.
#[rustfmt::skip]
const EXPECTED_TRANSITIONS: [(TcpState, [TcpState; 5], [TcpState; 5]); 8] = [
    (SynSent,
        [SynSent, SynSent, Established, FinWait(Forward), Reset],
        [SynReceived, SynReceived, SynSent, SynSent, Reset]),
    (SynReceived,
        [SynReceived, SynReceived, Established, FinWait(Forward), Reset],
        [SynReceived, SynReceived, Established, FinWait(Reverse), Reset]),
    (Established,
        [Established, Established, Established, FinWait(Forward), Reset],
        [Established, Established, Established, FinWait(Reverse), Reset]),
    (FinWait(Forward),
        [FinWait(Forward), FinWait(Forward), FinWait(Forward), FinWait(Forward), Reset],
        [FinWait(Forward), FinWait(Forward), FinWait(Forward), Closing, Reset]),
    (FinWait(Reverse),
        [FinWait(Reverse), FinWait(Reverse), FinWait(Reverse), Closing, Reset],
        [FinWait(Reverse), FinWait(Reverse), FinWait(Reverse), FinWait(Reverse), Reset]),
    (Closing,
        [SynSent, Closing, TimeWait, Closing, TimeWait],
        [Closing, Closing, TimeWait, Closing, TimeWait]),
    (TimeWait,
        [SynSent, TimeWait, TimeWait, TimeWait, TimeWait],
        [TimeWait, TimeWait, TimeWait, TimeWait, TimeWait]),
    (Reset,
        [SynSent, Reset, Established, FinWait(Forward), Reset],
        [Reset, SynReceived, Established, FinWait(Reverse), Reset]),
];

#[test]
fn all_tcp_transitions_match_the_expected_table() {
    for (state, forward, reverse) in EXPECTED_TRANSITIONS {
        for (direction, expected) in [(Forward, forward), (Reverse, reverse)] {
            for (segment, expected) in SegmentKind::ALL.into_iter().zip(expected) {
                let next = tcp_state::next_state(state, direction, segment);
                assert_eq!(next, expected, "{state:?}, {direction:?} {segment:?}");
            }
        }
    }
}

/// Checks the states of a normal TCP open with a retransmitted SYN (RFC 9293 §3.5, figure 6) and a normal close (§3.6,
/// figure 12).
#[test]
fn normal_tcp_open_and_close_pass_through_the_expected_states() {
    assert_eq!(
        states_after(&[
            (Forward, Syn),
            (Forward, Syn),
            (Reverse, SynAck),
            (Reverse, SynAck),
            (Forward, Ack),
            (Reverse, Ack),
            (Forward, Fin),
            (Reverse, Ack),
            (Reverse, Fin),
            (Forward, Ack),
        ]),
        [
            SynSent,
            SynSent,
            SynReceived,
            SynReceived,
            Established,
            Established,
            FinWait(Forward),
            FinWait(Forward),
            Closing,
            TimeWait,
        ]
    );
}

/// Simultaneous open: RFC 9293 §3.5, figure 7, and RFC 5382 REQ-2.
#[test]
fn simultaneous_tcp_open_reaches_established() {
    let states = states_after(&[
        (Forward, Syn),
        (Reverse, Syn),
        (Forward, SynAck),
        (Reverse, SynAck),
        (Reverse, Ack),
    ]);
    assert_eq!(
        states,
        [SynSent, SynReceived, SynReceived, SynReceived, Established]
    );
}

/// Simultaneous close: RFC 9293 §3.6, figure 13.
#[test]
fn simultaneous_tcp_close_reaches_time_wait() {
    let open = [(Forward, Syn), (Reverse, SynAck), (Forward, Ack)];
    let close = [
        (Forward, Fin),
        (Reverse, Fin),
        (Forward, Ack),
        (Reverse, Ack),
    ];
    let states = states_after(&[&open[..], &close[..]].concat());
    assert_eq!(states[3..], [FinWait(Forward), Closing, TimeWait, TimeWait]);
}

/// A half-closed connection can carry data in the other direction indefinitely.
#[test]
fn half_closed_connection_stays_in_fin_wait_while_data_flows() {
    let states = states_after(&[
        (Forward, Syn),
        (Reverse, SynAck),
        (Forward, Ack),
        (Forward, Fin),
        (Reverse, Ack),
        (Forward, Ack),
        (Reverse, Ack),
    ]);
    assert_eq!(states[3..], [FinWait(Forward); 4]);
}

/// RFC 6191: a client may reuse its port without waiting for TIME-WAIT to end.
#[test]
fn only_the_initiator_can_reopen_a_closed_connection() {
    for over in [TimeWait, Reset, Closing] {
        assert_eq!(tcp_state::next_state(over, Forward, Syn), SynSent);
        assert_eq!(tcp_state::next_state(over, Reverse, Syn), over);
    }
}

#[test]
fn initial_tcp_state_follows_from_the_first_segment() {
    for (segment, state) in [
        (Syn, SynSent),
        (SynAck, Established),
        (Ack, Established),
        (Fin, FinWait(Forward)),
        (Rst, Reset),
    ] {
        assert_eq!(tcp_state::initial_state(segment), state);
    }
}

/// FIN, SYN and RST are mutually exclusive, and every segment except a SYN or RST must have ACK set.
#[test]
fn invalid_tcp_flag_combinations_are_rejected() {
    for flags in 0..=u8::MAX {
        let (fin, syn, rst, ack) = (
            flags & 1 != 0,
            flags & 2 != 0,
            flags & 4 != 0,
            flags & 16 != 0,
        );
        let expected = match (syn, fin, rst, ack) {
            (true, false, false, false) => Some(Syn),
            (true, false, false, true) => Some(SynAck),
            (false, true, false, true) => Some(Fin),
            (false, false, true, false | true) => Some(Rst),
            (false, false, false, true) => Some(Ack),
            _ => None,
        };
        assert_eq!(SegmentKind::from_flags(flags), expected, "{flags:#04x}");
    }
}

fn states_after(segments: &[(Direction, SegmentKind)]) -> Vec<TcpState> {
    let ((_, first), rest) = segments
        .split_first()
        .expect("a connection has a first segment");
    let mut state = tcp_state::initial_state(*first);
    let mut states = vec![state];
    for (direction, segment) in rest {
        state = tcp_state::next_state(state, *direction, *segment);
        states.push(state);
    }
    states
}
