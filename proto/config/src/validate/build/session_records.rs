//! Builds the settings of session records.

use core::net::SocketAddr;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::Leaf;
use crate::schema::authority::NAME;
use crate::schema::session_records::{
    ADDRESS, DENIALS, FACILITY, Facility, IPFIX_COLLECTOR, IPFIX_PORT, IPFIX_PROTOCOL, OTLP,
    SESSION_RECORDS, STARTS, SYSLOG_COLLECTOR, SYSLOG_PORT, SYSLOG_PROTOCOL, TEMPLATE_REFRESH,
};
use crate::valid::{RecordCollector, RecordFormat, SessionRecords};

pub(super) fn session_records(authority: &Block) -> Result<SessionRecords, Problem> {
    let ipfix = authority.blocks(&IPFIX_COLLECTOR).map(|it| {
        let refresh = it.seconds(&TEMPLATE_REFRESH)?;
        let format = RecordFormat::Ipfix(refresh);
        collector(it, [&IPFIX_PORT, &IPFIX_PROTOCOL], format)
    });
    let syslog = authority.blocks(&SYSLOG_COLLECTOR).map(|it| {
        let Facility(code) = it.get(&FACILITY)?;
        let format = RecordFormat::Syslog(code);
        collector(it, [&SYSLOG_PORT, &SYSLOG_PROTOCOL], format)
    });
    let settings = authority.within(&SESSION_RECORDS);
    Ok(SessionRecords {
        starts: settings.get(&STARTS)?,
        denials: settings.get(&DENIALS)?,
        otlp: settings.get(&OTLP)?,
        collectors: ipfix.chain(syslog).collect::<Result<_, _>>()?,
    })
}

fn collector(
    block: &Block,
    [port, protocol]: [&'static Leaf; 2],
    format: RecordFormat,
) -> Result<RecordCollector, Problem> {
    Ok(RecordCollector {
        name: block.get(&NAME)?,
        address: SocketAddr::new(block.get(&ADDRESS)?, block.get(port)?),
        transport: block.get(protocol)?,
        format,
    })
}
