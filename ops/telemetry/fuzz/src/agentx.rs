//! Reads the stream from snmpd.

use telemetry::snmp::agentx::Pdu;
use telemetry::snmp::{Objects, Value};

/// No input may cause a panic or a malformed response.
pub fn run(data: &[u8]) {
    let objects = Objects::from([
        (vec![1, 1], "lan".into()),
        (vec![1, 2], Value::Counter64(1)),
    ]);
    let mut stream = data.to_vec();
    while let Ok(Some(request)) = Pdu::take_from(&mut stream) {
        request.response_code();
        if let Some(response) = request.answer(&objects) {
            assert_eq!(Pdu::take_from(&mut response.encode()), Ok(Some(response)));
        }
    }
}
