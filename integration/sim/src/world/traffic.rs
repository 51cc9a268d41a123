//! Delivers messages, runs the members and collects observations.

use raft::MemberKind;
use raft::test_support::RpcFailure;
use types::NodeId;

use super::{Simulation, Violation};
use crate::invariant::{AppliedState, Observation};
use crate::member::{AppliedRecord, RaftGroupState};
use crate::network::{Envelope, MessageBody, StreamFrame};
use crate::operator::raft_group_stop_reason;

/// Interval between checks for stopped Raft groups.
const STOPPED_GROUP_CHECK_INTERVAL_MS: u64 = 100;

impl Simulation {
    /// Delivers all messages whose arrival time has passed.
    pub(super) fn deliver_due_messages(&mut self) -> Result<(), Violation> {
        while let Some(first) = self.in_transit.first_entry() {
            let (arrival, _) = *first.key();
            if arrival > self.now {
                break;
            }
            let message = first.remove();
            if self.network.is_link_up(message.from, message.to) {
                self.deliver_message(message)?;
            }
        }
        Ok(())
    }

    fn deliver_message(&mut self, message: Envelope) -> Result<(), Violation> {
        self.trace.record(|| describe_message("arrives", &message));
        let request = match message.body {
            MessageBody::Reply(answer) => {
                self.outbox.lock().deliver_reply(message.call_id, answer);
                return Ok(());
            }
            MessageBody::Stream(StreamFrame::Reply(number, reply)) => {
                self.outbox
                    .lock()
                    .deliver_stream_reply(message.call_id, number, reply);
                return Ok(());
            }
            MessageBody::Stream(part) => {
                return self.deliver_stream_frame(
                    part,
                    (message.from, message.to),
                    message.call_id,
                );
            }
            MessageBody::Request(request) => request,
        };
        let Some(member) = self.members.iter().find(|member| member.id == message.to) else {
            return Ok(());
        };
        let Some(process) = &member.process else {
            if self.refuses_connections {
                let refusal = RpcFailure::NotSent("connection refused".to_owned());
                self.send(&Envelope {
                    from: message.to,
                    to: message.from,
                    call_id: message.call_id,
                    body: MessageBody::Reply(Err(refusal)),
                });
            }
            return Ok(());
        };
        let answer = Envelope {
            from: message.to,
            to: message.from,
            call_id: message.call_id,
            // A placeholder that the real reply replaces.
            body: MessageBody::Reply(Err(RpcFailure::Broken("no answer".to_owned()))),
        };
        process.deliver_request(request.clone(), answer, &self.outbox);
        let to = member.kind;
        for bytes in request.encoded_chunks() {
            self.observe(&Observation::MessageSent { to, bytes })?;
        }
        Ok(())
    }

    /// Delivers a stream frame to the member at the server end.
    fn deliver_stream_frame(
        &mut self,
        part: StreamFrame,
        (from, to): (NodeId, NodeId),
        call_id: u64,
    ) -> Result<(), Violation> {
        let refusal = self.refuses_connections.then(|| match &part {
            StreamFrame::Open => RpcFailure::NotSent("connection refused".to_owned()),
            StreamFrame::Request(..) | StreamFrame::End(_) | StreamFrame::Reply(..) => {
                RpcFailure::Broken("the connection was reset".to_owned())
            }
        });
        let envelope = |body| Envelope {
            from: to,
            to: from,
            call_id,
            body,
        };
        let outbox = std::sync::Arc::clone(&self.outbox);
        let Some(member) = self.members.iter_mut().find(|member| member.id == to) else {
            return Ok(());
        };
        let Some(process) = &mut member.process else {
            if let Some(refusal) = refusal {
                self.send(&envelope(MessageBody::Stream(StreamFrame::Reply(
                    0,
                    Err(refusal),
                ))));
            }
            return Ok(());
        };
        let kind = member.kind;
        let carried = match &part {
            StreamFrame::Request(_, bytes) => Some(bytes.clone()),
            StreamFrame::Open | StreamFrame::End(_) | StreamFrame::Reply(..) => None,
        };
        process.deliver_stream_frame(part.clone(), envelope(MessageBody::Stream(part)), &outbox);
        match carried {
            Some(bytes) => self.observe(&Observation::MessageSent {
                to: kind,
                bytes: &bytes,
            }),
            None => Ok(()),
        }
    }

    fn send(&mut self, message: &Envelope) {
        let arrivals = self.network.arrival_times(message, self.now);
        if arrivals.is_empty() {
            self.trace.record(|| describe_message("is lost", message));
        }
        for arrival in arrivals {
            self.messages_sent += 1;
            self.in_transit
                .insert((arrival, self.messages_sent), message.clone());
        }
    }

    pub(super) fn run_members(&mut self) {
        let (step, now) = (self.step, self.now);
        for member in &mut self.members {
            if let Some(process) = member.running_process() {
                process.run(step, now);
            }
        }
        self.fire_triggered_crashes();
    }

    /// Collects the members' sent messages, applied entries and request outcomes.
    pub(super) fn collect_member_output(&mut self) -> Result<(), Violation> {
        let letters = std::mem::take(&mut self.outbox.lock().messages);
        for message in letters {
            self.trace.record(|| describe_message("is sent", &message));
            self.send(&message);
        }
        let mut seen = Vec::new();
        for member in &self.members {
            if let Some(process) = &member.process {
                let new = process.take_applied_records().into_iter();
                seen.extend(new.map(|seen| ((member.id, member.start_count), member.kind, seen)));
            }
        }
        for (member, kind, seen) in &seen {
            self.observe_applied(*member, *kind, seen)?;
        }
        self.collect_outcomes()?;
        if self.now.0 % STOPPED_GROUP_CHECK_INTERVAL_MS < self.step.0 {
            self.check_for_stopped_groups()?;
        }
        Ok(())
    }

    fn observe_applied(
        &mut self,
        (member, incarnation): (NodeId, u32),
        kind: MemberKind,
        seen: &AppliedRecord,
    ) -> Result<(), Violation> {
        let state = match &seen.state {
            RaftGroupState::Control(state) => AppliedState::Control(state),
            RaftGroupState::Sessions(sessions) => AppliedState::State(*sessions),
        };
        self.trace.record(|| {
            let position = seen.position;
            let has = match state {
                AppliedState::Control(state) => format!("revision {}", state.revision()),
                AppliedState::State(sessions) => format!("{} sessions", sessions.count),
            };
            format!(
                "node {member} applies {}.{} {}/{}, has {has}",
                position.group, position.generation, position.term, position.index
            )
        });
        self.observe(&Observation::Applied {
            member,
            incarnation,
            kind,
            position: seen.position,
            content: &seen.content,
            state,
        })
    }

    fn check_for_stopped_groups(&mut self) -> Result<(), Violation> {
        let mut ends = Vec::new();
        for member in &mut self.members {
            let id = member.id;
            if let Some(reason) = member
                .running_process()
                .and_then(|process| raft_group_stop_reason(process))
            {
                ends.push((id, reason));
            }
        }
        for (member, reason) in ends {
            self.observe(&Observation::Stopped {
                member,
                reason: &reason,
            })?;
        }
        Ok(())
    }
}

fn describe_message(what: &str, message: &Envelope) -> String {
    let Envelope {
        from,
        to,
        call_id,
        body,
    } = message;
    match body {
        MessageBody::Request(request) => format!("{from}→{to} #{call_id} {request} {what}"),
        MessageBody::Reply(Ok(bytes)) => {
            let digest = crate::network::payload_hash(bytes);
            format!("{from}→{to} #{call_id} answer {digest:08x} {what}")
        }
        MessageBody::Reply(Err(failure)) => format!("{from}→{to} #{call_id} {failure} {what}"),
        MessageBody::Stream(part) => format!("{from}→{to} ={call_id} {part} {what}"),
    }
}
