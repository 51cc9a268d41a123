//! Attaches the XDP program to a device, in native mode or else generic mode, and checks whether
//! the device accepts redirects.

use xdp::{DevicePlace, Mode, Program, Redirects, Takes, takes_redirected};

use crate::fabric::Use;
use crate::io::device::{Device, hides_tags, strips_tags};
use crate::model::error::why;
use crate::model::plan::Vlans;

const VLAN_TAGS_HIDDEN: &str = "XDP cannot see VLAN tags: if the link carries no tagged frames, write fast-path = \"untagged\" into node.toml";

/// A device with the XDP program attached.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Attachment {
    pub(super) place: DevicePlace,
    /// `None` while its frames go through the other node: only session processors know that way.
    pub(super) takes: Option<Takes>,
}

impl Attachment {
    /// The device at `place` as it is now.
    pub(super) fn ask(place: DevicePlace, usage: Use) -> Self {
        Self {
            place,
            takes: (usage != Use::Borrowed).then(|| takes(place)),
        }
    }
}

/// Puts the program onto the device called `name`; the error is what operators read.
pub(super) fn attach(
    program: &mut Program,
    name: &str,
    device: Device,
    vlans: Vlans,
) -> Result<DevicePlace, String> {
    if device == Device::NONE {
        return Err("the interface has no usable device".to_owned());
    }
    if vlans == Vlans::Possible && strips_tags(name) {
        return Err(format!("on this device {VLAN_TAGS_HIDDEN}"));
    }
    let refused = match program.attach(device.ifindex, Mode::Driver) {
        Ok(place) => return Ok(place),
        Err(error) => why(&error),
    };
    if vlans == Vlans::Possible && hides_tags(name) {
        return Err(format!("{refused}; in generic mode {VLAN_TAGS_HIDDEN}"));
    }
    let place = program.attach(device.ifindex, Mode::Generic);
    let place = place.map_err(|error| why(&error))?;
    tracing::info!(
        device = name,
        refused,
        "native XDP is unavailable; using generic XDP"
    );
    Ok(place)
}

/// Without an answer (Linux before 6.3 gives none) no driver is trusted with another one's frames, nor is one without the
/// program: many have no queues for them then.
fn takes(place: DevicePlace) -> Takes {
    match place.mode() {
        Mode::Generic => Takes::Generic,
        Mode::Driver => match takes_redirected(place.ifindex()) {
            Ok(Redirects::Taken) => Takes::All,
            Ok(Redirects::Refused | Redirects::Unknown) | Err(_) => Takes::Generic,
        },
    }
}
