//! Parses the standard `OTEL_*` variables.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::Uri;
use percent_encoding::percent_decode_str;

use crate::{Collector, Endpoint, ExportOptions, Signal};

const MAX_KEY_VALUE_PAIRS: usize = 128;

/// The OTLP export settings from the process's `OTEL_*` environment variables.
#[derive(Debug, Default)]
pub struct OtelEnvironment {
    is_disabled: bool,
    options: BTreeMap<Signal, ExportOptions>,
    /// The interval between metric exports.
    pub metric_interval: Option<Duration>,
    /// Additional resource attributes.
    pub resource_attributes: Vec<(String, String)>,
    /// One message for each ignored variable. It never quotes the value, which may be secret.
    pub warnings: Vec<String>,
}

impl OtelEnvironment {
    /// Reads the `OTEL_*` entries of `variables`. An empty value counts as unset.
    pub fn parse(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let variables = variables.into_iter();
        let set = variables.filter(|(name, it)| name.starts_with("OTEL_") && !it.trim().is_empty());
        let mut reader = VariableReader {
            unread: set.collect(),
            warnings: Vec::new(),
        };
        let common = reader.read_options(None);
        let options = Signal::ALL.map(|signal| {
            let (own, mut common) = (reader.read_options(Some(signal)), common.clone());
            // A signal's list replaces the common one, whose credentials may be for another collector.
            if !own.headers.is_empty() {
                common.headers.clear();
            }
            (signal, own.with_fallback(common))
        });
        let expected = "up to 128 name=value pairs, with no name that starts with 'tandem.'";
        let resource_attributes =
            reader.take_parsed_variable("OTEL_RESOURCE_ATTRIBUTES", expected, |text| {
                parse_key_value_pairs(text)
                    .filter(|all| !all.iter().any(|it| it.0.starts_with("tandem.")))
            });
        let mut resource_attributes = resource_attributes.unwrap_or_default();
        let service = reader.take_string_variable("OTEL_SERVICE_NAME");
        resource_attributes.extend(service.map(|name| ("service.name".to_owned(), name)));
        let is_disabled =
            reader.take_enum_variable("OTEL_SDK_DISABLED", [("true", true), ("false", false)]);
        let metric_interval =
            reader.take_milliseconds("OTEL_METRIC_EXPORT_INTERVAL", 1_000, 3_600_000);
        let unread = reader.unread.keys();
        let unsupported = unread.map(|name| format!("ignoring {name}: it is not supported"));
        reader.warnings.extend(unsupported);
        Self {
            is_disabled: is_disabled.unwrap_or(false),
            options: options.into(),
            metric_interval,
            resource_attributes,
            warnings: reader.warnings,
        }
    }

    /// The collector to which `signal` is exported, if any. The environment supplies the options that `configured`
    /// leaves unset.
    pub fn collector(&self, signal: Signal, configured: ExportOptions) -> Option<Collector> {
        let mut fallback = self.options.get(&signal).cloned().unwrap_or_default();
        // Credentials for one collector must not reach another.
        if configured.endpoint.is_some()
            && fallback.endpoint.is_some()
            && configured.endpoint != fallback.endpoint
        {
            fallback = ExportOptions::default();
        }
        let collector = configured.with_fallback(fallback).into_collector(signal);
        collector.filter(|_| !self.is_disabled)
    }
}

struct VariableReader {
    unread: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl VariableReader {
    /// Reads the `OTEL_EXPORTER_OTLP_*` options of `signal`, or those common to all signals for `None`.
    fn read_options(&mut self, signal: Option<Signal>) -> ExportOptions {
        let infix = signal.map(|it| format!("{}_", it.as_str().to_uppercase()));
        let infix = infix.unwrap_or_default();
        let name = |option: &str| format!("OTEL_EXPORTER_OTLP_{infix}{option}");
        let expected = "an http or https URL without a user name or query";
        let url = self.take_parsed_variable(&name("ENDPOINT"), expected, parse_endpoint_url);
        let expected = "up to 128 name=value pairs, with no header that OTLP itself sets";
        let headers = self.take_parsed_variable(&name("HEADERS"), expected, parse_headers);
        let exporter = format!("OTEL_{infix}EXPORTER");
        let protocols = [("http/protobuf", false), ("grpc", true)];
        ExportOptions {
            is_enabled: signal.and_then(|_| {
                self.take_enum_variable(&exporter, [("otlp", true), ("none", false)])
            }),
            endpoint: url.map(if signal.is_some() {
                Endpoint::Exact
            } else {
                Endpoint::Base
            }),
            is_grpc: self.take_enum_variable(&name("PROTOCOL"), protocols),
            gzip: self.take_enum_variable(&name("COMPRESSION"), [("gzip", true), ("none", false)]),
            timeout: self.take_milliseconds(&name("TIMEOUT"), 1, 60_000),
            ca_file: self.take_string_variable(&name("CERTIFICATE")),
            certificate_file: self.take_string_variable(&name("CLIENT_CERTIFICATE")),
            key_file: self.take_string_variable(&name("CLIENT_KEY")),
            headers: headers.unwrap_or_default(),
        }
    }

    fn take_string_variable(&mut self, name: &str) -> Option<String> {
        Some(self.unread.remove(name)?.trim().to_owned())
    }

    fn take_parsed_variable<T>(
        &mut self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let value = parse(&self.take_string_variable(name)?);
        if value.is_none() {
            self.warnings
                .push(format!("ignoring {name}: expected {expected}"));
        }
        value
    }

    fn take_enum_variable<T: Copy>(&mut self, name: &str, choices: [(&str, T); 2]) -> Option<T> {
        self.take_parsed_variable(name, &choices.map(|(word, _)| word).join(" or "), |text| {
            let mut choices = choices.into_iter();
            choices.find_map(|(word, value)| word.eq_ignore_ascii_case(text).then_some(value))
        })
    }

    fn take_milliseconds(&mut self, name: &str, min: u64, max: u64) -> Option<Duration> {
        self.take_parsed_variable(name, &format!("{min} to {max} milliseconds"), |text| {
            let millis = text.parse::<u64>().ok()?;
            let is_in_range = (min..=max).contains(&millis);
            is_in_range.then(|| Duration::from_millis(millis))
        })
    }
}

fn parse_endpoint_url(text: &str) -> Option<String> {
    let uri: Uri = text.parse().ok()?;
    let host = uri.host().filter(|it| !it.is_empty())?;
    let port = uri.port_u16();
    let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    let is_valid = matches!(uri.scheme_str()?, "http" | "https")
        && uri.authority()?.as_str() == authority
        && !text.contains(['?', '#']);
    is_valid.then(|| text.to_owned())
}

fn parse_headers(text: &str) -> Option<hyper::HeaderMap> {
    let mut options = ExportOptions::default();
    for (name, value) in parse_key_value_pairs(text)? {
        options.add_header(&name, &value)?;
    }
    Some(options.headers)
}

fn parse_key_value_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let decode = |text: &str| {
        let decoded = percent_decode_str(text.trim()).decode_utf8().ok()?;
        Some(decoded.into_owned())
    };
    let pairs = text.split_terminator(',').map(|pair| {
        let (name, value) = pair.split_once('=')?;
        Some((decode(name).filter(|it| !it.is_empty())?, decode(value)?))
    });
    let pairs: Option<Vec<_>> = pairs.collect();
    pairs.filter(|all| all.len() <= MAX_KEY_VALUE_PAIRS)
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const SAMPLE_VARIABLES: &str = include_str!("../fuzz/seeds/environment/variables");

    fn parse(text: &str) -> OtelEnvironment {
        let variables = text.lines().filter_map(|line| line.split_once('='));
        OtelEnvironment::parse(variables.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    fn configured_options() -> ExportOptions {
        ExportOptions {
            endpoint: Some(Endpoint::Base("http://192.0.2.52".to_owned())),
            gzip: Some(false),
            ..ExportOptions::default()
        }
    }

    #[test]
    fn per_signal_otel_variables_override_the_common_ones() {
        let environment = parse(SAMPLE_VARIABLES);
        assert!(environment.warnings.is_empty(), "{environment:?}");
        let [traces, logs, metrics] =
            Signal::ALL.map(|it| environment.collector(it, ExportOptions::default()));
        let (traces, metrics) = (traces.unwrap(), metrics.unwrap());
        assert_eq!(metrics.url, "https://192.0.2.50/otlp/v1/metrics");
        assert_eq!(metrics.headers["authorization"], "Basic c2VjcmV0==");
        assert_eq!(traces.url, "http://192.0.2.51:4318/spans");
        assert!(traces.gzip && !traces.headers.contains_key("authorization"));
        assert_eq!(logs, None);
        assert!(!format!("{environment:?}").contains("c2VjcmV0"));
    }

    #[test]
    fn configuration_overrides_otel_variables_and_inherits_no_headers_of_another_collector() {
        let collector = |text| parse(text).collector(Signal::Metrics, configured_options());
        assert!(collector(SAMPLE_VARIABLES).unwrap().headers.is_empty());
        let merged =
            collector("OTEL_EXPORTER_OTLP_HEADERS=a=b\nOTEL_EXPORTER_OTLP_COMPRESSION=gzip")
                .unwrap();
        assert_eq!((merged.headers.len(), merged.gzip), (1, false));
        assert_eq!(collector("OTEL_SDK_DISABLED=TRUE"), None);
    }

    #[test]
    fn an_invalid_variable_is_reported_without_its_value() {
        for line in [
            "OTEL_EXPORTER_OTLP_ENDPOINT=192.0.2.50:4317",
            "OTEL_EXPORTER_OTLP_ENDPOINT=http://192.0.2.50:99999",
            "OTEL_EXPORTER_OTLP_ENDPOINT=http://me:secret@192.0.2.50",
            "OTEL_EXPORTER_OTLP_HEADERS=secret",
            "OTEL_EXPORTER_OTLP_HEADERS=a=secret%0D%0Ab: c",
            "OTEL_EXPORTER_OTLP_HEADERS=Content-Length=1",
            "OTEL_EXPORTER_OTLP_PROTOCOL=http/json",
            "OTEL_RESOURCE_ATTRIBUTES=tandem.node.name=c",
            "OTEL_METRIC_EXPORT_INTERVAL=-1",
            "OTEL_PROPAGATORS=b3",
        ] {
            let environment = parse(line);
            assert_eq!(environment.warnings.len(), 1, "{line}");
            assert!(!environment.warnings[0].contains("secret"));
            assert_eq!(
                environment.collector(Signal::Logs, ExportOptions::default()),
                None
            );
        }
    }

    #[test]
    fn fuzzed_otel_variables_yield_only_valid_urls_and_percent_encoding_round_trips() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        for _ in 0..1_000 {
            let mut bytes = SAMPLE_VARIABLES.as_bytes().to_vec();
            for _ in 0..4 {
                bytes[random.random_range(0..SAMPLE_VARIABLES.len())] = random.random();
            }
            let text = String::from_utf8_lossy(&bytes).into_owned();
            if let Some(collector) =
                parse(&text).collector(Signal::Metrics, ExportOptions::default())
            {
                assert!(collector.url.parse::<Uri>().is_ok(), "{text}");
            }
            let encoded = format!("a={}", utf8_percent_encode(&text, NON_ALPHANUMERIC));
            assert_eq!(
                parse_key_value_pairs(&encoded),
                Some(vec![("a".to_owned(), text)])
            );
        }
    }
}
