//! Buffers each gRPC message until it is complete.
//!
//! tonic allocates the announced length at once, so a few bytes on many streams could reserve
//! gigabytes. With this buffer a message costs only the bytes received.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use http_body::{Body, Frame};
use tokio::time::Sleep;
use tonic::Status;

/// The length of the gRPC message prefix: a compression flag and a 32-bit length.
const GRPC_MESSAGE_PREFIX_BYTES: usize = 5;

/// A request body that yields only complete messages.
pub(super) struct BufferedBody<B> {
    inner: B,
    assembler: MessageAssembler,
    /// The trailers frame, held until all buffered messages are delivered.
    trailers: Option<Frame<Bytes>>,
    /// The time by which the whole body must have arrived.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<B> BufferedBody<B> {
    pub(super) fn new(inner: B, max_bytes: usize) -> Self {
        Self {
            inner,
            assembler: MessageAssembler::new(max_bytes),
            trailers: None,
            deadline: None,
        }
    }

    /// Fails the body if it is not complete when `end` fires.
    pub(super) fn with_deadline(mut self, end: Sleep) -> Self {
        self.deadline = Some(Box::pin(end));
        self
    }

    fn deadline_passed(&mut self, context: &mut Context<'_>) -> bool {
        let deadline = self.deadline.as_mut();
        deadline.is_some_and(|deadline| deadline.as_mut().poll(context).is_ready())
    }
}

impl<B> Body for BufferedBody<B>
where
    B: Body<Data = Bytes, Error = Status> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(bytes) = self.assembler.complete_messages.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            if let Some(last) = self.trailers.take() {
                return Poll::Ready(Some(Ok(last)));
            }
            let next = Pin::new(&mut self.inner).poll_frame(context);
            if next.is_pending() && self.deadline_passed(context) {
                let late = Status::deadline_exceeded("timed out reading the request");
                return Poll::Ready(Some(Err(late)));
            }
            match ready!(next) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.assembler.push(data)?,
                    Err(other) => {
                        self.assembler.flush_partial_message();
                        self.trailers = Some(other);
                    }
                },
                Some(Err(status)) => return Poll::Ready(Some(Err(status))),
                None if self.assembler.partial_message.is_empty() => return Poll::Ready(None),
                // The body ended within a message. Pass the rest on, so that tonic reports the error.
                None => self.assembler.flush_partial_message(),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.assembler.complete_messages.is_empty()
            && self.assembler.partial_message.is_empty()
            && self.trailers.is_none()
            && self.inner.is_end_stream()
    }
}

struct MessageAssembler {
    max_bytes: usize,
    /// The bytes of an incomplete message. They are copied, because each small chunk would otherwise keep its whole
    /// receive buffer alive.
    partial_message: BytesMut,
    complete_messages: VecDeque<Bytes>,
}

impl MessageAssembler {
    fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            partial_message: BytesMut::new(),
            complete_messages: VecDeque::new(),
        }
    }

    fn push(&mut self, mut data: Bytes) -> Result<(), Status> {
        while !data.is_empty() {
            if self.partial_message.is_empty() {
                let whole = self.len_of_complete_messages(&data)?;
                if whole > 0 {
                    self.complete_messages.push_back(data.split_to(whole));
                    continue;
                }
            }
            let missing = self.bytes_to_complete_message()?;
            let more = missing.min(data.len());
            self.partial_message
                .extend_from_slice(data.get(..more).unwrap_or_default());
            data.advance(more);
            if more == missing && self.bytes_to_complete_message()? == 0 {
                self.flush_partial_message();
            }
        }
        Ok(())
    }

    fn len_of_complete_messages(&self, data: &[u8]) -> Result<usize, Status> {
        let mut whole = 0;
        while let Some(length) = self.announced_length(data.get(whole..).unwrap_or_default())? {
            let end = whole + GRPC_MESSAGE_PREFIX_BYTES + length;
            if end > data.len() {
                break;
            }
            whole = end;
        }
        Ok(whole)
    }

    /// The number of bytes still needed to complete the prefix or, after that, the message.
    fn bytes_to_complete_message(&self) -> Result<usize, Status> {
        let expected = match self.announced_length(&self.partial_message)? {
            None => GRPC_MESSAGE_PREFIX_BYTES,
            Some(length) => GRPC_MESSAGE_PREFIX_BYTES + length,
        };
        Ok(expected - self.partial_message.len().min(expected))
    }

    /// The message length announced by the prefix at the start of `bytes`; `None` if the prefix is incomplete. Fails
    /// above the size limit.
    fn announced_length(&self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let Some([_compressed, length @ ..]) = bytes.first_chunk::<GRPC_MESSAGE_PREFIX_BYTES>()
        else {
            return Ok(None);
        };
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        if length > self.max_bytes {
            return Err(Status::out_of_range(format!(
                "a message of {length} bytes exceeds the limit of {}",
                self.max_bytes
            )));
        }
        Ok(Some(length))
    }

    fn flush_partial_message(&mut self) {
        if !self.partial_message.is_empty() {
            let whole = std::mem::take(&mut self.partial_message);
            self.complete_messages.push_back(whole.freeze());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_TEST_MESSAGE_BYTES: usize = 1_000;

    fn framed_message(length: usize) -> Vec<u8> {
        let prefix = u32::try_from(length).unwrap().to_be_bytes();
        let content = (0..length).map(|at| u8::try_from(at % 251).unwrap());
        [0].into_iter().chain(prefix).chain(content).collect()
    }

    #[test]
    fn grpc_messages_are_reassembled_from_chunks_of_any_size() {
        let stream: Vec<u8> = [0, 1, 700, 1_000, 3, 0, 250]
            .into_iter()
            .flat_map(framed_message)
            .collect();
        for size in [1, 2, 5, 6, 99, 1_005, stream.len()] {
            let mut assembler = MessageAssembler::new(MAX_TEST_MESSAGE_BYTES);
            let mut out = Vec::new();
            for piece in stream.chunks(size) {
                assembler.push(Bytes::copy_from_slice(piece)).unwrap();
                for whole in assembler.complete_messages.drain(..) {
                    out.extend_from_slice(&whole);
                    // The output so far consists of complete messages only.
                    let probe = MessageAssembler::new(MAX_TEST_MESSAGE_BYTES);
                    assert_eq!(
                        probe.len_of_complete_messages(&out).unwrap(),
                        out.len(),
                        "pieces of {size}"
                    );
                }
            }
            assert_eq!(out, stream, "pieces of {size}");
        }
    }

    #[test]
    fn announced_message_length_is_not_preallocated() {
        let mut assembler = MessageAssembler::new(MAX_TEST_MESSAGE_BYTES);
        assembler
            .push(framed_message(MAX_TEST_MESSAGE_BYTES)[..8].to_vec().into())
            .unwrap();
        assert!(assembler.complete_messages.is_empty());
        assert!(
            assembler.partial_message.capacity() < 100,
            "{} bytes for 8",
            assembler.partial_message.capacity()
        );
    }

    #[test]
    fn oversized_message_is_rejected_at_its_length_prefix() {
        for long in [MAX_TEST_MESSAGE_BYTES + 1, 64 << 20] {
            let prefix = u32::try_from(long).unwrap().to_be_bytes();
            let bytes = [&[0], &prefix[..]].concat();
            for size in [1, 3, 5] {
                let mut assembler = MessageAssembler::new(MAX_TEST_MESSAGE_BYTES);
                let refused = bytes
                    .chunks(size)
                    .map(|piece| assembler.push(Bytes::copy_from_slice(piece)))
                    .find_map(Result::err);
                assert_eq!(refused.unwrap().code(), tonic::Code::OutOfRange);
            }
        }
    }
}
