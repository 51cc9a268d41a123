//! Builds the settings of the OpenTelemetry export.

use core::time::Duration;

use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::metrics::SYSTEM;
use crate::schema::{Leaf, telemetry as schema};
use crate::valid::{Collector, Secret};
use crate::value::Value;

pub(super) fn build_otlp_collector(router: &Block) -> Result<Option<Collector>, Problem> {
    let Some(block) = router.child_or_self(&SYSTEM).block(&schema::OPENTELEMETRY) else {
        return Ok(None);
    };
    Ok(Some(Collector {
        endpoint: block.get(&schema::ENDPOINT)?,
        protocol: explicit_value(block, &schema::PROTOCOL)?,
        compression: explicit_value(block, &schema::COMPRESSION)?,
        timeout: explicit_value(block, &schema::TIMEOUT)?.map(Duration::from_secs),
        export_metrics: explicit_value(block, &schema::EXPORT_METRICS)?,
        export_traces: explicit_value(block, &schema::EXPORT_TRACES)?,
        export_logs: explicit_value(block, &schema::EXPORT_LOGS)?,
        metrics_interval: explicit_value(block, &schema::METRICS_INTERVAL)?
            .map(Duration::from_secs),
        ca_file: explicit_value(block, &schema::CA_FILE)?,
        certificate_file: block.find(&schema::CERTIFICATE_FILE)?,
        key_file: block.find(&schema::KEY_FILE)?,
        headers: block.map_blocks(&schema::HEADER, |it| {
            Ok((it.key().to_owned(), Secret(it.get(&schema::HEADER_SECRET)?)))
        })?,
        attributes: block.map_blocks(&schema::ATTRIBUTE, |it| {
            Ok((it.key().to_owned(), it.get(&schema::ATTRIBUTE_VALUE)?))
        })?,
    }))
}

/// The value of `leaf` if it is set explicitly in `block`; its default is ignored.
fn explicit_value<T: Value>(block: &Block, leaf: &'static Leaf) -> Result<Option<T>, Problem> {
    block.has(leaf).then(|| block.get(leaf)).transpose()
}
