//! Attaches the TC program: by a tcx link or, before Linux 6.6, as a `clsact` filter.

use aya::programs::tc::{
    NlOptions, SchedClassifierLinkId, TcAttach, qdisc_add_clsact, qdisc_detach_program,
};
use aya::programs::{LinkOrder, SchedClassifier, TcAttachType};
use nix::net::if_::if_nametoindex;

use crate::error::LoadError;

/// The name of the TC program, and of its `clsact` filter.
pub(crate) const TC_PROGRAM_NAME: &str = "tandem_tc";

/// Attaches `program` to TC ingress before all other programs, because it must see every frame that the socket filter
/// withholds from user space.
pub(crate) fn attach(
    program: &mut SchedClassifier,
    ifindex: u32,
) -> Result<SchedClassifierLinkId, LoadError> {
    let tcx = TcAttach::Tcx {
        attach_type: TcAttachType::Ingress,
        order: LinkOrder::first(),
    };
    if let Ok(link) = program.attach(ifindex, tcx) {
        return Ok(link);
    }
    // The qdisc may exist already. Any other failure also fails the attachment.
    let _added = qdisc_add_clsact(ifindex);
    remove_ingress_filter(ifindex, TC_PROGRAM_NAME);
    Ok(program.attach(ifindex, filter(TcAttachType::Ingress, 1))?)
}

/// Removes the `clsact` filter of a killed process, if `device` has one. It forwards nothing, but holds memory.
pub fn remove_stale_filter(device: &str) {
    if let Ok(ifindex) = ifindex_of(device) {
        remove_ingress_filter(ifindex, TC_PROGRAM_NAME);
    }
}

pub(crate) fn remove_ingress_filter(ifindex: u32, name: &str) {
    let _absent = qdisc_detach_program(ifindex, TcAttachType::Ingress.into(), name);
}

pub(crate) fn ifindex_of(device: &str) -> Result<u32, LoadError> {
    if_nametoindex(device).map_err(|it| LoadError::Attach(it.to_string()))
}

/// Adds `program` to the filters of a device, where it stays after this process has exited. With the `priority` 0,
/// the kernel chooses one.
pub(crate) fn add_lasting_filter(
    program: &mut SchedClassifier,
    ifindex: u32,
    direction: TcAttachType,
    priority: u16,
) -> Result<(), LoadError> {
    let link = program.attach(ifindex, filter(direction, priority))?;
    // A netlink attachment holds no resource, and dropping it would delete the filter.
    std::mem::forget(program.take_link(link)?);
    Ok(())
}

fn filter(direction: TcAttachType, priority: u16) -> TcAttach {
    TcAttach::Netlink {
        parent: direction.into(),
        options: NlOptions {
            priority,
            ..NlOptions::default()
        },
    }
}
