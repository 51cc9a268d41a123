//! Attaches the programs to devices, and enables them for each interface.
//!
//! Every device gets the TC program. Where XDP is attached too, TC forwards what XDP passes on.

use ahash::{HashMap, HashSet};
use types::{Giid, VlanId};
use xdp::{DevicePlace, Mode, Program, has_shaper, xdp_features};

use super::level::{Facts, HIDDEN_TAGS};
use crate::io::device::{self, Device, FOR_XDP, NO_GRO, driver, strips_tags};
use crate::model::error::error_chain;
use crate::model::plan::{FastPathPreference as Preference, InterfacePlan, Topology};

/// The fast path of each interface, or the reason for its absence.
pub(super) type Attachments = HashMap<Giid, Result<Attachment, String>>;

/// The fast path of one interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Attachment {
    pub(super) place: DevicePlace,
    pub(super) device: String,
    /// The XDP mode for its frames, or why there is none.
    pub(super) xdp: Result<Mode, String>,
    pub(super) tc: Result<Mode, String>,
    /// The device has the XDP program in its driver, which a redirect target may need.
    is_native: bool,
    /// See [`xdp::NextHop::xdp_cpus`].
    pub(super) xdp_cpus: u16,
    /// Its frames go through the other node, which only session processors can do.
    pub(super) is_borrowed: bool,
}

impl Attachment {
    /// The number of CPUs from which the device takes native redirects now.
    pub(super) fn query_xdp_cpus(&self) -> u16 {
        let ifindex = self.place.ifindex();
        let is_target = self.is_native && xdp_features(ifindex).is_ok_and(|it| it.is_target);
        // XDP bypasses the qdisc.
        if !is_target || has_shaper(ifindex).unwrap_or(false) {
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

/// The hooks of one device. XDP stays until the device leaves the plan, because detaching it loses frames.
struct Hooks {
    xdp: Result<Mode, String>,
    tc: Result<Mode, String>,
    /// The peer of a veth can pass the outer tag as metadata, which XDP cannot see.
    is_veth: bool,
    strips_tags: bool,
}

/// The programs and the devices that they are attached to.
pub(super) struct Attacher {
    pub(super) program: Program,
    preference: Preference,
    devices: HashMap<u32, Hooks>,
    trunks: HashSet<u32>,
    places: HashMap<(Giid, u32, VlanId), DevicePlace>,
    /// Devices with a packet socket that refused the filter.
    unfiltered: HashMap<u32, String>,
    /// `unfiltered` has an entry that no [`Attachment`] shows yet.
    needs_update: bool,
}

impl Attacher {
    pub(super) fn new(program: Program, preference: Preference) -> Self {
        Self {
            program,
            preference,
            devices: HashMap::default(),
            trunks: HashSet::default(),
            places: HashMap::default(),
            unfiltered: HashMap::default(),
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
        for (_, place) in self.places.extract_if(|key, _| !keys.contains(key)) {
            self.program.stop_xsk_redirect(place);
            self.program.interfaces.remove(place);
        }
        let is_gone = |ifindex: u32| found.iter().all(|it| it.ifindex != ifindex);
        for (ifindex, _) in self.devices.extract_if(|ifindex, _| is_gone(*ifindex)) {
            self.unfiltered.remove(&ifindex);
            if let Err(error) = self.program.detach(ifindex) {
                tracing::warn!(ifindex, error = %error_chain(&error), "cannot detach the fast path from a device");
            }
        }
        let tagged = keys.iter().filter(|(_, _, vlan)| vlan.is_tagged());
        self.trunks = tagged.map(|(_, ifindex, _)| *ifindex).collect();
        interfaces
            .map(|(plan, ifindex)| (plan.giid, self.attach(plan, ifindex)))
            .collect()
    }

    /// Attaches TC again where it has stopped running. Returns whether [`Self::update`] must follow.
    pub(super) fn reattach_stalled(&mut self) -> bool {
        let places = self.places.values();
        let stalled = places.filter(|it| self.program.interfaces.is_stalled(**it));
        let stalled: HashSet<_> = stalled.map(DevicePlace::ifindex).collect();
        let devices = self.devices.iter_mut();
        for (&ifindex, hooks) in devices.filter(|(it, _)| stalled.contains(it)) {
            tracing::warn!(
                ifindex,
                "the TC program was removed or bypassed; attaching it again"
            );
            hooks.tc = attach_hook(&mut self.program, ifindex, Mode::Tc);
        }
        std::mem::take(&mut self.needs_update) || !stalled.is_empty()
    }

    /// Records that a packet socket of the device lacks the filter, without which TC forwards nothing.
    pub(super) fn disable_tc(&mut self, ifindex: u32, reason: String) {
        self.unfiltered.insert(ifindex, reason);
        self.needs_update = true;
    }

    /// Whether a device has native XDP or, if it is new, will probably get it.
    pub(super) fn expects_native(&self, plan: &InterfacePlan, ifindex: u32) -> bool {
        if let Some(hooks) = self.devices.get(&ifindex) {
            return hooks.xdp == Ok(Mode::Driver);
        }
        let facts = Facts::query(&plan.device, ifindex, plan.vlan.is_tagged());
        facts.against_xdp(self.preference).is_none()
    }

    fn attach(&mut self, plan: &InterfacePlan, ifindex: u32) -> Result<Attachment, String> {
        if ifindex == Device::NONE.ifindex {
            return Err("the interface has no usable device".to_owned());
        }
        let (program, preference) = (&mut self.program, self.preference);
        let is_trunk = self.trunks.contains(&ifindex);
        let hooks = self.devices.entry(ifindex).or_insert_with(|| {
            let facts = Facts::query(&plan.device, ifindex, is_trunk);
            attach_device(program, (&plan.device, ifindex), &facts, preference)
        });
        program
            .interfaces
            .set_trunk(ifindex, is_trunk)
            .map_err(|error| error_chain(&error))?;
        let key = (plan.giid, ifindex, plan.vlan);
        let place = match self.places.get(&key) {
            Some(place) => *place,
            None => program
                .interfaces
                .add(ifindex, plan.vlan)
                .map_err(|error| error_chain(&error))?,
        };
        self.places.insert(key, place);

        let is_trusted = preference == Preference::Untagged && plan.vlan.is_tagged();
        let hides_tags = hooks.strips_tags || (hooks.is_veth && !is_trusted);
        let xdp = match &hooks.xdp {
            Ok(_) if is_trunk && hides_tags => Err(HIDDEN_TAGS.to_owned()),
            other => other.clone(),
        };
        let unfiltered = self.unfiltered.get(&ifindex).cloned();
        let tc = unfiltered.map_or_else(|| hooks.tc.clone(), Err);
        program
            .interfaces
            .enable(place, xdp.iter().chain(&tc).copied());
        Ok(Attachment {
            place,
            device: plan.device.clone(),
            xdp,
            tc,
            is_native: hooks.xdp == Ok(Mode::Driver),
            xdp_cpus: 0,
            is_borrowed: false,
        })
    }
}

fn attach_device(
    program: &mut Program,
    (name, ifindex): (&str, u32),
    facts: &Facts,
    preference: Preference,
) -> Hooks {
    let xdp = match facts.against_xdp(preference) {
        Some(reason) => Err(reason.to_owned()),
        None => attach_xdp(program, (name, ifindex), preference),
    };
    if let Err(reason) = &xdp {
        tracing::info!(device = name, reason, "not using XDP");
        device::restore(name, FOR_XDP.into_iter().chain(NO_GRO));
    }
    let tc = attach_hook(program, ifindex, Mode::Tc);
    if let Err(reason) = &tc {
        tracing::warn!(device = name, reason, "the TC fast path is unavailable");
    }
    Hooks {
        is_veth: facts.is_veth(),
        strips_tags: strips_tags(name),
        xdp,
        tc,
    }
}

fn attach_xdp(
    program: &mut Program,
    (name, ifindex): (&str, u32),
    preference: Preference,
) -> Result<Mode, String> {
    let is_untagged = preference == Preference::Untagged;
    device::apply(name, &FOR_XDP);
    if strips_tags(name) && !is_untagged {
        return Err(HIDDEN_TAGS.to_owned());
    }
    let native = attach_hook(program, ifindex, Mode::Driver);
    if native.is_ok() || !is_untagged {
        return native.map_err(|reason| {
            format!("the driver has no native XDP at this MTU and queue count ({reason})")
        });
    }
    device::apply(name, &NO_GRO);
    attach_hook(program, ifindex, Mode::Generic)
}

fn attach_hook(program: &mut Program, ifindex: u32, mode: Mode) -> Result<Mode, String> {
    let attached = program.attach_hook(ifindex, mode);
    attached.map(|()| mode).map_err(|error| error_chain(&error))
}
