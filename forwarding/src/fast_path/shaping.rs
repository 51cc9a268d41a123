//! Tells the BPF programs which interfaces are shaped.

use types::shaping::LinkDirection;

use super::FastPath;
use crate::model::error::error_chain;
use crate::model::plan::Topology;

impl FastPath {
    pub(super) fn set_queue_marks(&self, topology: &Topology) {
        let program = &mut self.attacher.lock().program;
        for plan in &topology.plan.interfaces {
            let marks = [LinkDirection::Upload, LinkDirection::Download]
                .map(|it| plan.queue_mark(it).unwrap_or_default());
            if let Some(slot) = self.device_slot(plan.giid)
                && let Err(error) = program.interfaces.set_queue_marks(slot, marks)
            {
                tracing::warn!(interface = %plan.name, error = %error_chain(&error), "cannot set the fast path's shaping queues");
            }
        }
    }

    /// See [`xdp::Program::attach_queue_fence`].
    pub(crate) fn attach_queue_fence(&self, device: &str, priority: u16) -> Result<(), String> {
        let program = &mut self.attacher.lock().program;
        let attached = program.attach_queue_fence(device, priority);
        attached.map_err(|error| error_chain(&error))
    }
}
