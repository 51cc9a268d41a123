//! The endpoints for logins, logouts and WebSocket tickets.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use data_encoding::BASE64URL_NOPAD;
use ops::web::link::{Purpose, Step};
use ops::web::{Login, LoginError, LoginRequest, OpenIdStart};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::problem::ProblemDetails;
use crate::rest::handler::{json_response, read_json_object};
use crate::state::{HttpState, bearer_of, client_address};

const WEBSOCKET_TICKET_TTL: Duration = Duration::from_secs(30);
const MAX_UNUSED_WEBSOCKET_TICKETS: usize = 4_096;
/// Rate limit on logins per address. Checking a password takes tens of milliseconds of CPU time.
const MAX_LOGINS_PER_SECOND_PER_IP: u32 = 2;
const MAX_LOGIN_BYTES: usize = 4 << 10;

type Reply = Result<Response, ProblemDetails>;

/// The body of a request that needs no login.
struct LoginBody(IpAddr, Map<String, Value>);

impl LoginBody {
    async fn read(state: &HttpState, request: Request) -> Result<Self, ProblemDetails> {
        let address = client_address(request.extensions());
        state.check_rate_limit(address, true, MAX_LOGINS_PER_SECOND_PER_IP)?;
        Ok(Self(
            address,
            read_json_object(request.into_body(), MAX_LOGIN_BYTES).await?,
        ))
    }

    fn text(&self, name: &str) -> Result<String, ProblemDetails> {
        let text = self.1.get(name).and_then(Value::as_str).map(str::to_owned);
        text.ok_or_else(|| ProblemDetails::invalid(&format!("{name} must be a string")))
    }

    async fn ask<T: DeserializeOwned + Serialize>(
        &self,
        state: &HttpState,
        purpose: Purpose,
    ) -> Reply {
        let (answer, _) = state
            .node
            .ask::<Result<T, LoginError>>(self.0, purpose)
            .await?;
        let (status, kind, detail) = match answer {
            Ok(reply) => return Ok(json_response(&json!(reply))),
            Err(LoginError::Refused(why)) => (StatusCode::UNAUTHORIZED, "unauthenticated", why),
            Err(LoginError::CodeRequired) => (
                StatusCode::UNAUTHORIZED,
                "code-required",
                "send the code of your authenticator app too".to_owned(),
            ),
            Err(LoginError::Unavailable(why)) => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable", why)
            }
        };
        Err(ProblemDetails::new(status, kind, detail))
    }
}

pub(crate) async fn list_methods(State(state): State<Arc<HttpState>>) -> Response {
    json_response(&json!({ "openid": state.settings.get().offers_openid }))
}

pub(crate) async fn log_in(State(state): State<Arc<HttpState>>, request: Request) -> Reply {
    let body = LoginBody::read(&state, request).await?;
    let login = LoginRequest::Password {
        user: body.text("user")?,
        password: body.text("password")?,
        code: if body.1.contains_key("code") {
            body.text("code")?
        } else {
            String::new()
        },
    };
    body.ask::<Login>(&state, Purpose::Login(login)).await
}

pub(crate) async fn start_openid(State(state): State<Arc<HttpState>>, request: Request) -> Reply {
    let body = LoginBody::read(&state, request).await?;
    body.ask::<OpenIdStart>(
        &state,
        Purpose::StartOpenIdLogin(body.text("redirect_uri")?),
    )
    .await
}

pub(crate) async fn finish_openid(State(state): State<Arc<HttpState>>, request: Request) -> Reply {
    let body = LoginBody::read(&state, request).await?;
    let login = LoginRequest::OpenId {
        code: body.text("code")?,
        verifier: body.text("verifier")?,
        redirect_uri: body.text("redirect_uri")?,
    };
    body.ask::<Login>(&state, Purpose::Login(login)).await
}

pub(crate) async fn log_out(State(state): State<Arc<HttpState>>, request: Request) -> Reply {
    let mut exchange = state.authenticate(&request.into_parts().0, None).await?;
    exchange.step(Step::Logout).await?;
    Ok(json_response(&json!({})))
}

pub(crate) async fn issue_websocket_ticket(
    State(state): State<Arc<HttpState>>,
    request: Request,
) -> Reply {
    let (head, _) = request.into_parts();
    state.authenticate(&head, None).await?;
    let (now, mut tickets) = (state.clock.now(), state.unused_websocket_tickets.lock());
    tickets.retain(|_, (_, end)| now < *end);
    let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new()).ok();
    let random = random.filter(|_| tickets.len() < MAX_UNUSED_WEBSOCKET_TICKETS);
    let random = random
        .ok_or_else(|| ProblemDetails::rate_limited("too many unused tickets: try again later"))?;
    let (ticket, bearer) = (
        BASE64URL_NOPAD.encode(&random.expose()),
        bearer_of(&head.headers).unwrap_or_default(),
    );
    tickets.insert(
        ticket.clone(),
        (bearer.to_owned(), now + WEBSOCKET_TICKET_TTL),
    );
    Ok(json_response(
        &json!({ "ticket": ticket, "ttl_seconds": WEBSOCKET_TICKET_TTL.as_secs() }),
    ))
}
