//! The discovery stage (RFC 2516 §5), with the PPP-Max-Payload tag (RFC 4638).

use core::time::Duration;

use types::{Instant, MacAddr};

use crate::codec::discovery::{PADI, PADO, PADR, PADS, PADT};
use crate::codec::{Frame, Payload, STANDARD_MTU, Tag, tag};
use crate::context::{Context, Failure, MALFORMED, UNEXPECTED};
use crate::{Action, Checkpoint, Error};

/// How long the client waits after each PADI. RFC 2516 §8 doubles the time.
const PADI_TIMEOUTS_S: &[u64] = &[1, 2, 4];
/// The same for each PADR. A concentrator may ask its RADIUS server before it answers.
const PADR_TIMEOUTS_S: &[u64] = &[1, 2, 4, 4, 4, 4];
/// The longest AC-Cookie or Relay-Session-Id. With this limit, a PADR fits in a frame.
const MAX_ECHOED_TAG_LEN: usize = 512;

/// What discovery has learned about the other end of a session.
#[derive(Clone)]
pub(crate) struct Concentrator {
    pub(crate) mac: MacAddr,
    pub(crate) name: String,
    /// Zero until the PADS arrives.
    pub(crate) session_id: u16,
    /// The upper limit for both MRUs.
    pub(crate) max_payload: u16,
    /// The AC-Cookie and Relay-Session-Id of the offer.
    pub(crate) echoed_tags: Vec<(u16, Vec<u8>)>,
}

impl Concentrator {
    pub(crate) fn padt(&self, src: MacAddr) -> Vec<u8> {
        padt(src, self.mac, self.session_id, self.tags().collect())
    }

    fn tags(&self) -> impl Iterator<Item = Tag<'_>> {
        self.echoed_tags
            .iter()
            .map(|(kind, value)| Tag::new(*kind, value))
    }
}

impl From<&Checkpoint> for Concentrator {
    fn from(stored: &Checkpoint) -> Self {
        Self {
            mac: stored.concentrator,
            name: stored.concentrator_name.clone(),
            session_id: stored.session_id,
            max_payload: stored.max_payload,
            echoed_tags: stored.echoed_tags.clone(),
        }
    }
}

pub(crate) fn padt(src: MacAddr, dst: MacAddr, session_id: u16, tags: Vec<Tag<'_>>) -> Vec<u8> {
    let payload = Payload::Discovery { code: PADT, tags };
    Frame {
        dst,
        src,
        session_id,
        payload,
    }
    .encode()
}

/// The first tag that reports an error.
pub(crate) fn error_tag<'a>(tags: &[Tag<'a>]) -> Option<Tag<'a>> {
    let errors = [
        tag::SERVICE_NAME_ERROR,
        tag::AC_SYSTEM_ERROR,
        tag::GENERIC_ERROR,
    ];
    tags.iter().find(|it| errors.contains(&it.kind)).copied()
}

/// One attempt to get a session ID.
pub(crate) struct Discovery {
    offer: Option<Concentrator>,
    transmissions: usize,
    pub(crate) deadline: Instant,
    /// What the attempt reports if it times out.
    timeout_error: Error,
    /// The PADT for the previous session. The line may have been down when the client first sent it, and many providers
    /// allow one session per line, so the client repeats it once an offer shows that the line works.
    previous_padt: Option<Vec<u8>>,
}

impl Discovery {
    /// Broadcasts the first PADI.
    pub(crate) fn start(previous_padt: Option<Vec<u8>>, cx: &mut Context) -> Self {
        let mut discovery = Self {
            offer: None,
            transmissions: 0,
            deadline: cx.now,
            timeout_error: Error::NoOffer,
            previous_padt,
        };
        discovery.transmit(cx);
        discovery
    }

    pub(crate) const fn awaits_session_id(&self) -> bool {
        self.offer.is_some()
    }

    const fn timeouts_s(&self) -> &'static [u64] {
        if self.awaits_session_id() {
            PADR_TIMEOUTS_S
        } else {
            PADI_TIMEOUTS_S
        }
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context) -> Result<(), Failure> {
        if self.deadline <= cx.now {
            if self.transmissions == self.timeouts_s().len() {
                return Err(self.timeout_error.clone().into());
            }
            self.transmit(cx);
        }
        Ok(())
    }

    /// Handles a PADO or PADS, and returns the concentrator once it has opened a session.
    pub(crate) fn on_frame(
        &mut self,
        frame: &Frame<'_>,
        cx: &mut Context,
    ) -> Result<Option<Concentrator>, Failure> {
        let Payload::Discovery { code, tags } = &frame.payload else {
            return Err(UNEXPECTED);
        };
        if Tag::find(tags, tag::HOST_UNIQ) != Some(&cx.host_uniq) {
            return Err(UNEXPECTED);
        }
        match (*code, &self.offer) {
            (PADO, None) => self.on_offer(frame.src, tags, cx).map(|()| None),
            (PADS, Some(offer)) if offer.mac == frame.src => {
                if let Some(error) = reported_error(tags, cx) {
                    return Err(error.into());
                }
                if frame.session_id == 0 {
                    return Err(Error::NoConfirmation.into());
                }
                Ok(Some(Concentrator {
                    session_id: frame.session_id,
                    max_payload: max_payload(tags).min(cx.settings.mtu).max(STANDARD_MTU),
                    ..offer.clone()
                }))
            }
            _ => Err(UNEXPECTED),
        }
    }

    fn on_offer(
        &mut self,
        mac: MacAddr,
        tags: &[Tag<'_>],
        cx: &mut Context,
    ) -> Result<(), Failure> {
        let echoed_tags: Vec<_> = [tag::AC_COOKIE, tag::RELAY_SESSION_ID]
            .into_iter()
            .filter_map(|kind| Some((kind, Tag::find(tags, kind)?.to_vec())))
            .collect();
        if echoed_tags
            .iter()
            .any(|(_, value)| value.len() > MAX_ECHOED_TAG_LEN)
        {
            return Err(MALFORMED);
        }
        let name = Tag::find(tags, tag::AC_NAME).unwrap_or_default();
        if let Err(error) = check_offer(name, tags, cx) {
            // Another concentrator may still make a usable offer.
            self.timeout_error = error;
            return Err(UNEXPECTED);
        }
        self.offer = Some(Concentrator {
            mac,
            name: cx.provider_text(name).0,
            session_id: 0,
            max_payload: STANDARD_MTU,
            echoed_tags,
        });
        self.timeout_error = Error::NoConfirmation;
        self.transmissions = 0;
        cx.actions
            .extend(self.previous_padt.take().map(Action::Send));
        self.transmit(cx);
        Ok(())
    }

    fn transmit(&mut self, cx: &mut Context) {
        let mtu = cx.settings.mtu.to_be_bytes();
        let mut tags = vec![
            Tag::new(tag::SERVICE_NAME, cx.settings.service_name.as_bytes()),
            Tag::new(tag::HOST_UNIQ, &cx.host_uniq),
        ];
        if cx.settings.mtu > STANDARD_MTU {
            tags.push(Tag::new(tag::MAX_PAYLOAD, &mtu));
        }
        tags.extend(self.offer.iter().flat_map(Concentrator::tags));
        let (code, dst) = match &self.offer {
            Some(offer) => (PADR, offer.mac),
            None => (PADI, MacAddr::BROADCAST),
        };
        let frame = Frame {
            dst,
            src: cx.settings.mac,
            session_id: 0,
            payload: Payload::Discovery { code, tags },
        };
        cx.actions.push(Action::Send(frame.encode()));
        let timeout_s = self.timeouts_s().get(self.transmissions).copied();
        self.deadline = cx.now + Duration::from_secs(timeout_s.unwrap_or_default());
        self.transmissions += 1;
    }
}

fn check_offer(name: &[u8], tags: &[Tag<'_>], cx: &Context) -> Result<(), Error> {
    let required_name = cx.settings.access_concentrator.as_ref();
    if required_name.is_some_and(|it| it.as_bytes() != name) {
        return Err(Error::OtherConcentrator(cx.provider_text(name)));
    }
    if let Some(error) = reported_error(tags, cx) {
        return Err(error);
    }
    let service = cx.settings.service_name.as_bytes();
    if !service.is_empty() && !tags.contains(&Tag::new(tag::SERVICE_NAME, service)) {
        return Err(Error::ServiceUnavailable(crate::ProviderText::default()));
    }
    Ok(())
}

fn reported_error(tags: &[Tag<'_>], cx: &Context) -> Option<Error> {
    let error = error_tag(tags)?;
    let text = cx.provider_text(error.value);
    Some(match error.kind {
        tag::SERVICE_NAME_ERROR => Error::ServiceUnavailable(text),
        _ => Error::SessionRefused(text),
    })
}

fn max_payload(tags: &[Tag<'_>]) -> u16 {
    let value = Tag::find(tags, tag::MAX_PAYLOAD).and_then(|it| it.try_into().ok());
    value.map_or(STANDARD_MTU, u16::from_be_bytes)
}
