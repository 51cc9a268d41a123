//! Holds the node's packet capture between API calls.

use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use forwarding::{Capture, CaptureEndReason, CaptureError, CaptureOptions};
use ops::ApiError;
use parking_lot::Mutex;
use proto::ops::{CaptureReply, ReadCaptureRequest, StartCaptureRequest};

use super::arguments::{find_interface, number_in_range};
use super::filter;
use crate::status::NodeView;

/// The maximum number of bytes captured per packet: the largest GSO frame, with its headers.
const MAX_SNAP_LENGTH: u32 = 65_600;
/// The maximum capture data per API reply. It stays below the default message limit of gRPC clients, also in Base64.
const MAX_REPLY_DATA_BYTES: usize = 2 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLLS_PER_READ: usize = 10;
/// A packet capture that has not been read for this long may be replaced by a new one.
const CAPTURE_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Holds the node's single packet capture and its ID, if one is running.
#[derive(Clone, Default)]
pub(crate) struct CurrentCapture(Arc<Mutex<Option<(String, Capture)>>>);

impl CurrentCapture {
    pub(super) async fn start(
        &self,
        view: &NodeView,
        request: StartCaptureRequest,
    ) -> Result<CaptureReply, ApiError> {
        let giid = request.interface.map(|it| find_interface(view, &it));
        let (max_bytes, duration_s) = (request.max_bytes, request.duration_s);
        let options = CaptureOptions {
            interface: giid.transpose()?,
            only_dropped: request.dropped,
            as_text: request.text,
            snap_length: number_in_range(
                "the snap length",
                request.snap_length.filter(|_| !request.text),
                MAX_SNAP_LENGTH,
                14..=MAX_SNAP_LENGTH,
            )?,
            max_packets: number_in_range("the count", request.count, 10_000, 1..=10_000_000)?,
            max_bytes: number_in_range("the size in bytes", max_bytes, 16 << 20, 1024..=1 << 30)?,
            duration: number_in_range("the duration in seconds", duration_s, 60, 1..=86_400)
                .map(Duration::from_secs)?,
            filter: filter::compile_pcap_filter(&request.filter).await?,
        };
        let mut slot = self.0.lock();
        drop(slot.take_if(|(_, capture)| capture.time_since_last_read() > CAPTURE_IDLE_TIMEOUT));
        if slot.is_some() {
            return Err(ApiError::refused(CaptureError::Busy));
        }
        let id = view.unix_nanos_text(view.clock.now());
        let capture = Capture::start(&view.data_plane, options).map_err(ApiError::refused)?;
        *slot = Some((id.clone(), capture));
        Ok(CaptureReply {
            id,
            ..CaptureReply::default()
        })
    }

    pub(super) async fn read(&self, request: ReadCaptureRequest) -> Result<CaptureReply, ApiError> {
        for _ in 0..MAX_POLLS_PER_READ {
            let reply = self.take_captured_data(&request)?;
            if reply.done || !reply.data.is_empty() {
                return Ok(reply);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.take_captured_data(&request)
    }

    fn take_captured_data(&self, request: &ReadCaptureRequest) -> Result<CaptureReply, ApiError> {
        let mut slot = self.0.lock();
        let (_, capture) = slot.as_ref().filter(|(id, _)| *id == request.id).ok_or_else(|| ApiError::refused("no capture has this ID: it was read to its end or replaced, or the node restarted"))?;
        if request.stop {
            capture.stop();
        }
        let (data, status) = capture.read(MAX_REPLY_DATA_BYTES);
        let done = status.end_reason.is_some() && data.len() < MAX_REPLY_DATA_BYTES;
        if done {
            *slot = None;
        }
        Ok(CaptureReply {
            id: request.id.clone(),
            data: BASE64.encode(&data),
            packets: status.packets,
            lost: status.lost_packets,
            done,
            ended_by: status
                .end_reason
                .map_or("", CaptureEndReason::as_str)
                .to_owned(),
            ..CaptureReply::default()
        })
    }
}
