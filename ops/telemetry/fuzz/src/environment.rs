//! Reads the `OTEL_*` variables, one per line.

use telemetry::{ExportOptions, OtelEnvironment, Signal};

/// No input may cause a panic.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let variables = text.lines().filter_map(|line| line.split_once('='));
    let environment = OtelEnvironment::parse(variables.map(|(name, it)| (name.into(), it.into())));
    for signal in Signal::ALL {
        environment.collector(signal, ExportOptions::default());
    }
}
