//! Serves the web UI. The files of `ops/web` are embedded unmodified in the binary.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{Method, header};
use axum::response::{IntoResponse as _, Response};

use crate::problem::ProblemDetails;
use crate::state::HttpState;

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("../../web/", $name)))),*]
    };
}

static UI_FILES: &[(&str, &str)] = files! {
    "api.js" "app.js" "chart.js" "commit.js" "config/candidate.js" "config/context.js" "config/dhcp.js" "config/dns.js"
    "config/editor.js" "config/field.js" "config/firewall.js" "config/form-dialog.js" "config/form.js"
    "config/interfaces.js" "config/list.js" "config/nat.js" "config/networks.js" "config/objects.js" "config/policy.js"
    "config/prefix.js" "config/review.js" "config/sets.js" "config/tree.js" "config/vpn.js" "dom.js" "icon.svg"
    "index.html" "login.js" "metric-picker.js" "navigation.js" "paged-table.js" "style.css" "tandem-client.js"
    "troubleshoot/capture.js" "troubleshoot/ping.js" "troubleshoot/tool.js" "troubleshoot/trace.js"
    "vendor/uPlot.iife.min.js" "vendor/uPlot.min.css" "view/account.js" "view/alarms.js" "view/appliance.js"
    "view/clients.js" "view/config.js" "view/events.js" "view/failovers.js" "view/network.js" "view/overview.js" "view/reach.js"
    "view/reports.js" "view/retention.js" "view/sessions.js" "view/site.js" "view/topology.js" "view/troubleshoot.js"
    "view/uplink-charts.js" "words.js"
};

/// The factor by which the rate limit is raised for web UI files, because loading the page takes dozens of requests.
pub(crate) const ASSET_RATE_LIMIT_MULTIPLIER: u32 = 4;

pub(crate) fn is_ui_file(path: &str) -> bool {
    let name = path.strip_prefix('/');
    UI_FILES.iter().any(|(known, _)| name == Some(*known))
}

pub(crate) async fn serve_asset(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Result<Response, ProblemDetails> {
    let name = request.uri().path().strip_prefix('/');
    let name = name.filter(|name| !name.is_empty()).unwrap_or("index.html");
    let file = UI_FILES.iter().find(|(known, _)| {
        *known == name && matches!(*request.method(), Method::GET | Method::HEAD)
    });
    let (_, content) =
        file.ok_or_else(|| ProblemDetails::not_found("unknown path: see /api/v1/openapi.json"))?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some(_) | None => "text/javascript; charset=utf-8",
    };
    // A Content Security Policy source cannot be an IPv6 address, so allow the whole scheme in that case.
    let source = |socket: &String| match socket
        .strip_prefix("wss://")
        .and_then(|rest| rest.split('/').next())
    {
        Some(host) if !host.starts_with('[') => format!(" wss://{host} https://{host}"),
        Some(_) | None => " wss: https:".to_owned(),
    };
    let settings = state.settings.get();
    let nodes: String = settings.websocket_endpoints.iter().map(source).collect();
    let policy = format!(
        "default-src 'self'; connect-src 'self'{nodes}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let policy = [(header::CONTENT_SECURITY_POLICY, policy)];
    Ok(([(header::CONTENT_TYPE, kind)], policy, *content).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_ui_assets_are_under_400_kib_uncompressed() {
        assert!(
            UI_FILES
                .iter()
                .map(|(_, content)| content.len())
                .sum::<usize>()
                < 400 << 10
        );
    }
}
