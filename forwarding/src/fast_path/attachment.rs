//! Attaches the programs to devices, and enables them for each interface.
//!
//! Every device gets the TC program. Where XDP is attached too, TC forwards what XDP passes on.

use ahash::{HashMap, HashSet};
use types::{Giid, VlanId};
use xdp::{AttachMode, InterfaceSlot, Program, ShaperCache, xdp_features};

use super::level::{DeviceProperties, NO_XDP_REASON_HIDDEN_VLAN_TAGS};
use crate::io::device::{self, Device, NO_GRO, XDP_SETTINGS, driver, strips_vlan_tags};
use crate::model::error::error_chain;
use crate::model::plan::{
    Encapsulation, FastPathPreference as Preference, InterfacePlan, Topology,
};

/// The fast path attachment of each interface, or the reason why it has none.
pub(super) type Attachments = HashMap<Giid, Result<Attachment, String>>;

/// How the XDP and TC programs are attached for one interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Attachment {
    pub(super) slot: InterfaceSlot,
    pub(super) device: String,
    /// The XDP mode in which the interface's frames are processed, or why XDP is not used.
    pub(super) xdp_attach_result: Result<AttachMode, String>,
    pub(super) tc_attach_result: Result<AttachMode, String>,
    /// Whether the device runs the XDP program in its driver (native mode), which it may need to be a redirect target.
    is_native: bool,
    /// The number of CPUs from which the device accepts native XDP redirects; see [`xdp::NextHop::xdp_redirect_cpu_limit`].
    pub(super) xdp_redirect_cpu_count: u16,
    /// Whether the interface's frames go through the peer's link, which only session processors can do.
    pub(super) uses_peer_link: bool,
}

impl Attachment {
    pub(super) fn query_xdp_redirect_cpu_count(&self, shapers: &mut ShaperCache) -> u16 {
        let ifindex = self.slot.ifindex();
        let is_target =
            self.is_native && xdp_features(ifindex).is_ok_and(|it| it.is_redirect_target);
        // XDP bypasses the qdisc.
        if !is_target || shapers.has_shaper(ifindex).unwrap_or(false) {
            return 0;
        }
        let driver = driver(&self.device);
        match driver.name.as_str() {
            // These select the transmit ring by CPU number, and drop the frame if there is none.
            "mlx5_core" | "i40e" => u16::try_from(driver.receive_queues).unwrap_or(u16::MAX),
            _ => u16::MAX,
        }
    }
}

/// The XDP and TC attachments of one device. XDP stays attached until the device is no longer configured, because
/// detaching it loses frames.
struct DeviceHooks {
    xdp_attach_result: Result<AttachMode, String>,
    tc_attach_result: Result<AttachMode, String>,
    /// Whether the device is a veth, whose peer can pass the outer VLAN tag as metadata that XDP cannot see.
    is_veth: bool,
    strips_tags: bool,
}

/// The loaded XDP and TC programs, and the devices that they are attached to.
pub(super) struct BpfProgramAttacher {
    pub(super) program: Program,
    preference: Preference,
    devices: HashMap<u32, DeviceHooks>,
    trunks: HashSet<u32>,
    slots: HashMap<(Giid, u32, VlanId), InterfaceSlot>,
    /// The devices on whose packet socket the filter that TC forwarding needs could not be attached, each with the
    /// reason.
    filter_errors: HashMap<u32, String>,
    /// Why TC cannot send on PPPoE interfaces.
    segmenter_error: Option<String>,
    /// Whether `filter_errors` has an entry that no [`Attachment`] reflects yet.
    needs_update: bool,
}

impl BpfProgramAttacher {
    pub(super) fn new(program: Program, preference: Preference) -> Self {
        Self {
            program,
            preference,
            devices: HashMap::default(),
            trunks: HashSet::default(),
            slots: HashMap::default(),
            filter_errors: HashMap::default(),
            segmenter_error: None,
            needs_update: false,
        }
    }

    /// Attaches to the devices of `topology`, and detaches from all others.
    pub(super) fn update(&mut self, topology: &Topology, found: &[Device]) -> Attachments {
        let interfaces = topology.interfaces.iter().zip(found);
        let interfaces = interfaces.map(|(it, device)| (&it.plan, device.ifindex));
        let keys: HashSet<_> = interfaces
            .clone()
            .map(|(plan, ifindex)| (plan.giid, ifindex, plan.vlan))
            .collect();
        for (_, slot) in self.slots.extract_if(|key, _| !keys.contains(key)) {
            self.program.stop_xsk_redirect(slot);
            self.program.interfaces.remove(slot);
        }
        let is_gone = |ifindex: u32| found.iter().all(|it| it.ifindex != ifindex);
        for (ifindex, _) in self.devices.extract_if(|ifindex, _| is_gone(*ifindex)) {
            self.filter_errors.remove(&ifindex);
            if let Err(error) = self.program.detach(ifindex) {
                tracing::warn!(ifindex, error = %error_chain(&error), "cannot detach the fast path from a device");
            }
        }
        let has_pppoe = interfaces
            .clone()
            .any(|(it, _)| it.encapsulation.is_pppoe());
        let segmenter = self.program.set_segmenter_enabled(has_pppoe);
        self.segmenter_error = segmenter.err().map(|it| error_chain(&it));
        let tagged = keys.iter().filter(|(_, _, vlan)| vlan.is_tagged());
        self.trunks = tagged.map(|(_, ifindex, _)| *ifindex).collect();
        interfaces
            .map(|(plan, ifindex)| (plan.giid, self.attach(plan, ifindex)))
            .collect()
    }

    /// Reattaches the TC program on devices where it has stopped running. Returns whether [`Self::update`] must be
    /// called next.
    pub(super) fn reattach_stalled_tc(&mut self) -> bool {
        let slots = self.slots.values();
        let stalled = slots.filter(|it| self.program.interfaces.has_tc_program_stopped(**it));
        let stalled: HashSet<_> = stalled.map(InterfaceSlot::ifindex).collect();
        let devices = self.devices.iter_mut();
        for (&ifindex, hooks) in devices.filter(|(it, _)| stalled.contains(it)) {
            tracing::warn!(
                ifindex,
                "the TC program was removed or bypassed; attaching it again"
            );
            hooks.tc_attach_result = attach_hook(&mut self.program, ifindex, AttachMode::Tc);
        }
        std::mem::take(&mut self.needs_update)
            || !stalled.is_empty()
            || self.program.is_segmenter_broken()
    }

    /// Disables TC forwarding on the device `ifindex`, because the filter that it needs could not be attached to a
    /// packet socket.
    pub(super) fn disable_tc(&mut self, ifindex: u32, reason: String) {
        self.filter_errors.insert(ifindex, reason);
        self.needs_update = true;
    }

    /// Whether a device has native XDP or, if it is new, will probably get it.
    pub(super) fn expects_native_xdp(&self, plan: &InterfacePlan, ifindex: u32) -> bool {
        if let Some(hooks) = self.devices.get(&ifindex) {
            return hooks.xdp_attach_result == Ok(AttachMode::Driver);
        }
        let facts = DeviceProperties::query(&plan.device, ifindex, plan.vlan.is_tagged());
        facts.reason_to_avoid_xdp(self.preference).is_none()
    }

    fn attach(&mut self, plan: &InterfacePlan, ifindex: u32) -> Result<Attachment, String> {
        if ifindex == Device::NONE.ifindex {
            return Err("the interface has no usable device".to_owned());
        }
        let (program, preference) = (&mut self.program, self.preference);
        let is_trunk = self.trunks.contains(&ifindex);
        let hooks = self.devices.entry(ifindex).or_insert_with(|| {
            let facts = DeviceProperties::query(&plan.device, ifindex, is_trunk);
            attach_device(program, (&plan.device, ifindex), &facts, preference)
        });
        let interfaces = &mut program.interfaces;
        let marked = interfaces.set_accepts_tagged_frames(ifindex, is_trunk);
        marked.map_err(|error| error_chain(&error))?;
        let key = (plan.giid, ifindex, plan.vlan);
        let slot = match self.slots.get(&key) {
            Some(slot) => *slot,
            None => interfaces
                .add(ifindex, plan.vlan)
                .map_err(|error| error_chain(&error))?,
        };
        self.slots.insert(key, slot);
        let slot = match plan.encapsulation {
            Encapsulation::Ethernet | Encapsulation::PointToPoint => slot,
            Encapsulation::Pppoe(session) => interfaces
                .use_pppoe(slot, session.map(|it| (it.id, it.concentrator)))
                .map_err(|error| error_chain(&error))?,
        };

        let trusts_tags = preference == Preference::Untagged && plan.vlan.is_tagged();
        let hides_tags = hooks.strips_tags || (hooks.is_veth && !trusts_tags);
        let xdp_attach_result = match &hooks.xdp_attach_result {
            Ok(_) if is_trunk && hides_tags => Err(NO_XDP_REASON_HIDDEN_VLAN_TAGS.to_owned()),
            other => other.clone(),
        };
        let segmenter_error = self
            .segmenter_error
            .as_ref()
            .filter(|_| plan.encapsulation.is_pppoe());
        let tc_error = self
            .filter_errors
            .get(&ifindex)
            .or(segmenter_error)
            .cloned();
        let tc_attach_result = tc_error.map_or_else(|| hooks.tc_attach_result.clone(), Err);
        interfaces.enable_hooks(
            slot,
            xdp_attach_result.iter().chain(&tc_attach_result).copied(),
        );
        Ok(Attachment {
            slot,
            device: plan.device.clone(),
            xdp_attach_result,
            tc_attach_result,
            is_native: hooks.xdp_attach_result == Ok(AttachMode::Driver),
            xdp_redirect_cpu_count: 0,
            uses_peer_link: false,
        })
    }
}

fn attach_device(
    program: &mut Program,
    (name, ifindex): (&str, u32),
    facts: &DeviceProperties,
    preference: Preference,
) -> DeviceHooks {
    let xdp_attach_result = match facts.reason_to_avoid_xdp(preference) {
        Some(reason) => Err(reason.to_owned()),
        None => attach_xdp(program, (name, ifindex), facts.is_veth(), preference),
    };
    if let Err(reason) = &xdp_attach_result {
        tracing::info!(device = name, reason, "not using XDP");
        device::restore(name, XDP_SETTINGS.into_iter().chain(NO_GRO));
    }
    let tc_attach_result = attach_hook(program, ifindex, AttachMode::Tc);
    if let Err(reason) = &tc_attach_result {
        tracing::warn!(device = name, reason, "the TC fast path is unavailable");
    }
    DeviceHooks {
        is_veth: facts.is_veth(),
        strips_tags: strips_vlan_tags(name),
        xdp_attach_result,
        tc_attach_result,
    }
}

fn attach_xdp(
    program: &mut Program,
    (name, ifindex): (&str, u32),
    is_veth: bool,
    preference: Preference,
) -> Result<AttachMode, String> {
    let is_untagged = preference == Preference::Untagged;
    device::apply_settings(name, &XDP_SETTINGS);
    if strips_vlan_tags(name) && !is_untagged {
        return Err(NO_XDP_REASON_HIDDEN_VLAN_TAGS.to_owned());
    }
    if is_veth && !is_untagged {
        let attached = program.attach_xdp_with_tag_check(ifindex);
        return attached.map(|()| AttachMode::Driver).map_err(|error| {
            format!(
                "the veth has no native XDP that sees VLAN tags, which needs Linux 6.8 with BTF and a small MTU ({error})"
            )
        });
    }
    let native = attach_hook(program, ifindex, AttachMode::Driver);
    if native.is_ok() || !is_untagged {
        return native.map_err(|reason| {
            format!("the driver has no native XDP at this MTU and queue count ({reason})")
        });
    }
    device::apply_settings(name, &NO_GRO);
    attach_hook(program, ifindex, AttachMode::Generic)
}

fn attach_hook(
    program: &mut Program,
    ifindex: u32,
    mode: AttachMode,
) -> Result<AttachMode, String> {
    let attached = program.attach_hook(ifindex, mode);
    attached.map(|()| mode).map_err(|error| error_chain(&error))
}
