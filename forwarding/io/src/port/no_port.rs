//! A placeholder port for an unusable device. It receives nothing, and counts sent frames as
//! link-down drops.

use std::io;
use std::os::fd::BorrowedFd;

use types::MacAddr;

use super::{FlushReport, Offload, Port, RxBatch};

/// The port of an interface that has no usable device.
#[derive(Debug, Default)]
pub struct DiscardingPort {
    queued: u64,
}

impl Port for DiscardingPort {
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        batch.clear();
        Ok(())
    }

    fn queue(&mut self, _frame: &[u8], _offload: Offload) {
        self.queued += 1;
    }

    fn flush(&mut self) -> FlushReport {
        FlushReport {
            device_down_drops: std::mem::take(&mut self.queued),
            ..FlushReport::default()
        }
    }

    fn poll_fds<'a>(&'a self, _all: &mut Vec<BorrowedFd<'a>>) {}

    fn accept_mac(&mut self, _mac: MacAddr) -> io::Result<()> {
        Ok(())
    }
}
