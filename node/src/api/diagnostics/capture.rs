//! Keeps the node's capture between API calls.

use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use forwarding::{Capture, CaptureEnd, CaptureError, CaptureOptions};
use ops::ApiError;
use parking_lot::Mutex;
use proto::ops::{CaptureReply, ReadCaptureRequest, StartCaptureRequest};

use super::arguments::{interface, number};
use super::filter;
use crate::status::NodeView;

/// The largest GSO frame, with its headers.
const MAX_SNAP_LENGTH: u32 = 65_600;
/// Stays below the default message limit of gRPC clients, also in Base64.
const PART_BYTES: usize = 2 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLLS: usize = 10;
/// A new capture replaces one that has not been read for this long.
const REPLACEABLE: Duration = Duration::from_secs(5);

/// The current capture and its ID.
#[derive(Clone, Default)]
pub(crate) struct CaptureSlot(Arc<Mutex<Option<(String, Capture)>>>);

impl CaptureSlot {
    pub(super) async fn start(
        &self,
        view: &NodeView,
        request: StartCaptureRequest,
    ) -> Result<CaptureReply, ApiError> {
        let giid = request.interface.map(|it| interface(view, &it));
        let options = CaptureOptions {
            interface: giid.transpose()?,
            only_dropped: request.dropped,
            snap_length: number(
                "the snap length",
                request.snap_length,
                MAX_SNAP_LENGTH,
                14..=MAX_SNAP_LENGTH,
            )?,
            count: number("the count", request.count, 10_000, 1..=10_000_000)?,
            max_bytes: number(
                "the size in bytes",
                request.max_bytes,
                16 << 20,
                1024..=1 << 30,
            )?,
            duration: Duration::from_secs(number(
                "the duration in seconds",
                request.duration_s,
                60,
                1..=86_400,
            )?),
            filter: filter::compile(&request.filter).await?,
        };
        let mut slot = self.0.lock();
        drop(slot.take_if(|(_, capture)| capture.idle_time() > REPLACEABLE));
        if slot.is_some() {
            return Err(ApiError::refused(CaptureError::Busy));
        }
        let id = view.unix_string(view.clock.now());
        let capture = Capture::start(&view.data_plane, options).map_err(ApiError::refused)?;
        *slot = Some((id.clone(), capture));
        Ok(CaptureReply {
            id,
            ..CaptureReply::default()
        })
    }

    pub(super) async fn read(&self, request: ReadCaptureRequest) -> Result<CaptureReply, ApiError> {
        for _ in 0..POLLS {
            let reply = self.take_part(&request)?;
            if reply.done || !reply.data.is_empty() {
                return Ok(reply);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.take_part(&request)
    }

    fn take_part(&self, request: &ReadCaptureRequest) -> Result<CaptureReply, ApiError> {
        let mut slot = self.0.lock();
        let (_, capture) = slot.as_ref().filter(|(id, _)| *id == request.id).ok_or_else(|| ApiError::refused("no capture has this ID: it was read to its end or replaced, or the node restarted"))?;
        if request.stop {
            capture.stop();
        }
        let (data, status) = capture.read(PART_BYTES);
        let done = status.end.is_some() && data.len() < PART_BYTES;
        if done {
            *slot = None;
        }
        Ok(CaptureReply {
            id: request.id.clone(),
            data: BASE64.encode(&data),
            packets: status.packets,
            lost: status.lost,
            done,
            ended_by: status.end.map_or("", CaptureEnd::as_str).to_owned(),
            ..CaptureReply::default()
        })
    }
}
