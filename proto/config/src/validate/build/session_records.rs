//! Builds the settings of session records.

use core::net::SocketAddr;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::Leaf;
use crate::schema::authority::NAME;
use crate::schema::session_records::{
    COLLECTOR_ADDRESS, EXPORT_AS_OTLP_LOGS, FACILITY, Facility, INCLUDE_DENIED_FLOWS,
    INCLUDE_SESSION_STARTS, IPFIX_COLLECTOR, IPFIX_PORT, IPFIX_PROTOCOL, SESSION_RECORDS,
    SYSLOG_COLLECTOR, SYSLOG_PORT, SYSLOG_PROTOCOL, TEMPLATE_REFRESH,
};
use crate::valid::{RecordCollector, RecordFormat, SessionRecords};

pub(super) fn session_records(authority: &Block) -> Result<SessionRecords, Problem> {
    let ipfix = authority.blocks(&IPFIX_COLLECTOR).map(|it| {
        let refresh = it.get_seconds(&TEMPLATE_REFRESH)?;
        let format = RecordFormat::Ipfix(refresh);
        build_collector(it, [&IPFIX_PORT, &IPFIX_PROTOCOL], format)
    });
    let syslog = authority.blocks(&SYSLOG_COLLECTOR).map(|it| {
        let Facility(code) = it.get(&FACILITY)?;
        let format = RecordFormat::Syslog(code);
        build_collector(it, [&SYSLOG_PORT, &SYSLOG_PROTOCOL], format)
    });
    let settings = authority.child_or_self(&SESSION_RECORDS);
    Ok(SessionRecords {
        include_session_starts: settings.get(&INCLUDE_SESSION_STARTS)?,
        include_denied_flows: settings.get(&INCLUDE_DENIED_FLOWS)?,
        export_as_otlp_logs: settings.get(&EXPORT_AS_OTLP_LOGS)?,
        collectors: ipfix.chain(syslog).collect::<Result<_, _>>()?,
    })
}

fn build_collector(
    block: &Block,
    [port, protocol]: [&'static Leaf; 2],
    format: RecordFormat,
) -> Result<RecordCollector, Problem> {
    Ok(RecordCollector {
        name: block.get(&NAME)?,
        address: SocketAddr::new(block.get(&COLLECTOR_ADDRESS)?, block.get(port)?),
        transport: block.get(protocol)?,
        format,
    })
}
