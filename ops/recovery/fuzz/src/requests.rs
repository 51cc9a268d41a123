//! Reads client requests, one per line.

use std::time::Duration;

use recovery::{
    Action, ClockReading, ConnectionId, Event, Hub, HubConfig, Principal, Request, Role,
};
use types::Instant;

/// No input may cause a panic or a gap in sequence numbers.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut now = ClockReading {
        at: Instant::START,
        unix_ms: 0,
    };
    let (mut hub, id) = (
        Hub::new(HubConfig::default(), &[0; 32], now),
        ConnectionId(0),
    );
    hub.handle(Event::Opened(id, [192, 0, 2, 1].into()), now);
    let mut last = 0;
    for line in text.lines() {
        now.at += Duration::from_millis(100);
        let request = Request::parse(line);
        let principal = request.credential().map(|_| Principal {
            id: String::new(),
            name: String::new(),
            role: Role::Viewer,
            ends_in: None,
        });
        let mut actions = hub.handle(Event::ClientRequest(id, request, principal), now);
        actions.extend(hub.handle(Event::Flushed(id, last), now));
        for action in actions {
            if let Action::Send(_, Some(seq), _) = action {
                last += 1;
                assert_eq!(seq, last);
            }
        }
    }
}
