//! Compiles pcap filter expressions with tcpdump, which keeps libpcap out of the build and out of the router's process.

use std::io::ErrorKind;
use std::process::Stdio;
use std::time::Duration;

use ops::ApiError;
use tokio::process::Command;
use wire::capture::Filter;

const MAX_EXPRESSION_BYTES: usize = 2048;
const TCPDUMP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn compile_pcap_filter(expression: &str) -> Result<Filter, ApiError> {
    if expression.trim().is_empty() {
        return Ok(Filter::default());
    }
    if expression.len() > MAX_EXPRESSION_BYTES {
        return Err(ApiError::refused(format!(
            "the filter is longer than {MAX_EXPRESSION_BYTES} bytes"
        )));
    }
    let mut words = expression.split(|it: char| !it.is_ascii_alphanumeric());
    if words.any(|word| word == "vlan") {
        return Err(ApiError::refused(
            "filters see untagged frames: select a VLAN by its network-interface",
        ));
    }
    let mut tcpdump = Command::new("tcpdump");
    // With a link type and no interface, it opens no device.
    tcpdump
        .args(["-ddd", "-y", "EN10MB", "--", expression])
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(TCPDUMP_TIMEOUT, tcpdump.output()).await;
    let late = "tcpdump did not compile the filter in time; use addresses instead of host names";
    match output.map_err(|_| ApiError::refused(late))? {
        Ok(output) if output.status.success() => {
            Filter::parse(&String::from_utf8_lossy(&output.stdout)).map_err(ApiError::refused)
        }
        Ok(output) => Err(ApiError::refused(format!(
            "invalid filter: {}; see pcap-filter(7)",
            String::from_utf8_lossy(&output.stderr)
                .trim()
                .trim_start_matches("tcpdump: ")
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(ApiError::refused(
            "a filter needs tcpdump on the node: install it, or capture without a filter",
        )),
        Err(error) => Err(ApiError::refused(format!(
            "cannot run tcpdump to compile the filter: {error}"
        ))),
    }
}
