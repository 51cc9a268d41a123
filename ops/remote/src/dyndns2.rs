//! The update API of Dyn, which many providers of dynamic DNS have.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use config::valid::Dyndns2;
use data_encoding::BASE64;
use hyper::{Request, StatusCode, Uri, header};

use crate::{Network, RetryAfter, http};

/// The API demands this pause after a fault of the provider.
const PAUSE_AFTER_OUTAGE: RetryAfter = RetryAfter(Duration::from_mins(30));
/// The API demands that a client with wrong settings stops, and blocks one that continues.
const PAUSE_AFTER_REFUSAL: RetryAfter = RetryAfter(Duration::from_hours(24));

/// Points `name` at `addresses`.
pub async fn update(
    network: &dyn Network,
    provider: &Dyndns2,
    name: &str,
    addresses: &[IpAddr],
) -> Result<()> {
    let has_path = provider.url.parse::<Uri>()?.path() != "/";
    let url = if has_path {
        provider.url.clone()
    } else {
        format!("{}/nic/update", provider.url.trim_end_matches('/'))
    };
    let addresses: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
    let login = BASE64.encode(format!("{}:{}", provider.user, provider.password.0).as_bytes());
    let request = Request::get(format!(
        "{url}?hostname={name}&myip={}",
        addresses.join(",")
    ))
    .header(header::AUTHORIZATION, format!("Basic {login}"));
    let response = http::send(network, &provider.authorities, request.body(Bytes::new())?).await?;
    check_reply(response.status(), response.body())
}

/// The error never quotes the reply, which may repeat the request.
fn check_reply(status: StatusCode, body: &[u8]) -> Result<()> {
    let text = String::from_utf8_lossy(body);
    let code = text.split_whitespace().next().unwrap_or_default();
    let (reason, pause) = match code {
        "good" | "nochg" if status.is_success() => return Ok(()),
        "badauth" => ("the user or the password is wrong", PAUSE_AFTER_REFUSAL),
        "nohost" | "notfqdn" | "numhost" => ("the account has no such name", PAUSE_AFTER_REFUSAL),
        "abuse" | "badagent" | "!donator" => {
            ("the provider blocks the update", PAUSE_AFTER_REFUSAL)
        }
        "911" | "dnserr" => ("the provider has a fault", PAUSE_AFTER_OUTAGE),
        _ => {
            return Err(anyhow!(
                "the reply with HTTP status {status} has no known return code"
            ));
        }
    };
    Err(anyhow!("{reason} ({code})").context(pause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn return_codes_decide_the_result_and_the_pause() {
        for (status, body, minutes) in [
            (200, "good 192.0.2.1\n", None),
            (200, "nochg", None),
            (200, "badauth", Some(Some(1_440))),
            (401, "badauth\r\n", Some(Some(1_440))),
            (200, "911", Some(Some(30))),
            (502, "good", Some(None)),
            (200, "goodbye swordfish", Some(None)),
            (200, "", Some(None)),
        ] {
            let error = check_reply(StatusCode::from_u16(status).unwrap(), body.as_bytes()).err();
            assert!(!format!("{error:?}").contains("swordfish"));
            let pause = error.map(|it| Some(it.downcast_ref::<RetryAfter>()?.0.as_secs() / 60));
            assert_eq!(pause, minutes, "{body}");
        }
    }
}
