//! Fuzzes the `OTEL_*` variables, one per line. No input may cause a panic.

#![no_main]

use telemetry::{OtelEnvironment, ExportOptions, Signal};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let variables = text.lines().filter_map(|line| line.split_once('='));
    let environment = OtelEnvironment::parse(variables.map(|(name, it)| (name.into(), it.into())));
    for signal in Signal::ALL {
        environment.collector(signal, ExportOptions::default());
    }
});
