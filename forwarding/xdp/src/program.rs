//! Loads the programs, and attaches them to devices and sockets.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use aya::maps::{Array, HashMap, IterableMap, Map, MapData, MapError, ProgramArray, XskMap};
use aya::programs::tc::SchedClassifierLinkId;
use aya::programs::xdp::{XdpLinkId, XdpMode};
use aya::programs::{ProgramError, SchedClassifier, SocketFilter, Xdp};
use aya::{Ebpf, EbpfLoader, VerifierLogLevel, include_bytes_aligned};
use types::{MacAddr, VlanId};

use crate::capture::Capture;
use crate::control::SharedControlBlock;
use crate::device::{AttachMode, InterfaceSlot};
use crate::error::LoadError;
use crate::flows::FlowMapWriter;
use crate::interfaces::InterfaceTable;
use crate::layout::{
    CONTROL_BLOCK_U64_COUNT, MAX_XSK_DEVICES, MAX_XSK_QUEUES, NEXT_HOP_U32_COUNT, XskRedirect,
};
use crate::next_hops::NextHopTable;
use crate::receiver::Receiver;
use crate::reports::{ReportRing, ReportRings};
use crate::segmenter::Segmenter;
use crate::syscall::{duplicate_to_high_number, test_run};
use crate::tag_check::TagCheckedProgram;
use crate::tc;

static BPF_OBJECT: &[u8] = include_bytes_aligned!("../bpf/fast_path.o");
const FAST_PATH_PROGRAM: &str = "fast_path";
const FILTER_PROGRAM: &str = "tandem_filter";
const SEGMENTER_PROGRAM: &str = "tandem_pppoe";
const FENCE_PROGRAM: &str = "tandem_fence";
const ALIVE_PROGRAM: &str = "tandem_alive";
const EVICT_PROGRAM: &str = "recall";

/// The loaded XDP, TC and socket filter programs. Dropping this detaches them from all devices.
pub struct Program {
    /// The interfaces that flows and next hops refer to.
    pub interfaces: InterfaceTable,
    ebpf: Ebpf,
    control: SharedControlBlock,
    flows: FlowMapWriter,
    report_rings: ReportRings,
    xdp_links: BTreeMap<u32, XdpLinkId>,
    tag_checked: TagCheckedProgram,
    tag_checked_links: BTreeMap<u32, OwnedFd>,
    tc_links: BTreeMap<u32, SchedClassifierLinkId>,
    xsk_sockets: XskMap<MapData>,
    /// The index of each device's first socket in `xsk_sockets`, by ifindex.
    first_sockets: BTreeMap<u32, u32>,
    xsk_redirects: HashMap<MapData, [u32; 2], XskRedirect>,
    /// The program array by which the queue fence sees that this process runs; `None` until a fence is attached.
    liveness: Option<OwnedFd>,
    segmenter: Option<(Segmenter, SchedClassifierLinkId)>,
    segmenter_ifindex: Array<MapData, u32>,
}

impl Program {
    /// Loads the programs, with an initial capacity of `flows` flows per address family. They forward nothing until
    /// they are attached and a [`SharedControlBlock::epoch_fence`] opens.
    pub fn load(flows: u32) -> Result<(Self, SharedControlBlock, NextHopTable), LoadError> {
        let mut loader = EbpfLoader::new();
        // The default level traces every instruction, which makes a rejection very slow.
        loader.verifier_log_level(VerifierLogLevel::STATS);
        let mut ebpf = loader.load(BPF_OBJECT)?;
        find_program::<Xdp>(&mut ebpf, FAST_PATH_PROGRAM)?.load()?;
        find_program::<Xdp>(&mut ebpf, EVICT_PROGRAM)?.load()?;
        find_program::<SocketFilter>(&mut ebpf, FILTER_PROGRAM)?.load()?;
        find_program::<SchedClassifier>(&mut ebpf, tc::TC_PROGRAM_NAME)?.load()?;
        find_program::<SchedClassifier>(&mut ebpf, SEGMENTER_PROGRAM)?.load()?;
        for name in [FENCE_PROGRAM, ALIVE_PROGRAM] {
            find_program::<SchedClassifier>(&mut ebpf, name)?.load()?;
        }
        let tag_checked = TagCheckedProgram::new(&ebpf).map_err(LoadError::Mmap)?;
        let control: Array<_, [u64; CONTROL_BLOCK_U64_COUNT]> = take_map(&mut ebpf, "control")?;
        let next_hops: Array<_, [u32; NEXT_HOP_U32_COUNT]> = take_map(&mut ebpf, "next_hops")?;
        let control =
            SharedControlBlock::from_map(control.map().fd().as_fd()).map_err(LoadError::Mmap)?;
        let next_hops =
            NextHopTable::from_map(next_hops.map().fd().as_fd()).map_err(LoadError::Mmap)?;
        let own = |fd: BorrowedFd<'_>| fd.try_clone_to_owned().map_err(LoadError::Mmap);
        let tables = |name| match ebpf.map(name) {
            Some(Map::ArrayOfMaps(data)) => own(data.fd().as_fd()),
            _ => Err(LoadError::MissingFromObject(name)),
        };
        let tables = [tables("tables4")?, tables("tables6")?];
        let evict_program = own(find_program::<Xdp>(&mut ebpf, EVICT_PROGRAM)?.fd()?.as_fd())?;
        let flows =
            FlowMapWriter::new(tables, evict_program, flows).map_err(LoadError::FlowTable)?;
        let program = Self {
            interfaces: InterfaceTable::new(
                &take_map(&mut ebpf, "interfaces")?,
                take_map(&mut ebpf, "traffic")?,
                take_map(&mut ebpf, "trunks")?,
                take_map(&mut ebpf, "pppoe_sessions")?,
                take_map(&mut ebpf, "queues")?,
                control,
            )?,
            xsk_sockets: take_map(&mut ebpf, "processors")?,
            first_sockets: BTreeMap::new(),
            xsk_redirects: take_map(&mut ebpf, "rows")?,
            control,
            liveness: None,
            segmenter: None,
            segmenter_ifindex: take_map(&mut ebpf, "segmenter")?,
            flows,
            report_rings: ReportRings::new(&ebpf)?,
            xdp_links: BTreeMap::new(),
            tag_checked,
            tag_checked_links: BTreeMap::new(),
            tc_links: BTreeMap::new(),
            ebpf,
        };
        Ok((program, control, next_hops))
    }

    /// Opens the handle to packet capture in the BPF programs.
    pub fn capture(&self) -> Result<Capture, LoadError> {
        Capture::open(&self.ebpf, self.control)
    }

    /// Creates a writer for the flow maps, for use by one session processor.
    pub fn flow_writer(&self) -> FlowMapWriter {
        self.flows.clone_with_empty_buffer()
    }

    /// Creates the ring buffer of the session processor with `index`, in place of any earlier one.
    pub fn open_report_ring(&self, index: usize) -> Result<ReportRing, LoadError> {
        self.report_rings.open(index)
    }

    /// Attaches one hook to a device, and adds an untagged interface that uses it.
    pub fn attach(&mut self, ifindex: u32, mode: AttachMode) -> Result<InterfaceSlot, LoadError> {
        self.attach_hook(ifindex, mode)?;
        let slot = self.interfaces.add(ifindex, VlanId::UNTAGGED)?;
        self.interfaces.enable_hooks(slot, [mode]);
        Ok(slot)
    }

    /// Attaches one hook to a device. [`AttachMode::Tc`] replaces an earlier attachment, and also needs [`Program::attach_socket_filter`].
    pub fn attach_hook(&mut self, ifindex: u32, mode: AttachMode) -> Result<(), LoadError> {
        let mode = match mode {
            AttachMode::Driver => XdpMode::Driver,
            AttachMode::Generic => XdpMode::Skb,
            AttachMode::Tc => {
                self.detach_tc(ifindex)?;
                let link = tc::attach(find_program(&mut self.ebpf, tc::TC_PROGRAM_NAME)?, ifindex)?;
                self.tc_links.insert(ifindex, link);
                return Ok(());
            }
        };
        let link = find_program::<Xdp>(&mut self.ebpf, FAST_PATH_PROGRAM)?.attach(ifindex, mode)?;
        self.xdp_links.insert(ifindex, link);
        Ok(())
    }

    /// Attaches native XDP to a veth, with a check that leaves frames with a hidden VLAN tag to TC. Needs Linux 6.8.
    pub fn attach_xdp_with_tag_check(&mut self, ifindex: u32) -> Result<(), LoadError> {
        let link = self
            .tag_checked
            .attach(BPF_OBJECT, FAST_PATH_PROGRAM, ifindex);
        let link = link.map_err(|error| LoadError::Attach(crate::error::root_cause(&error)))?;
        self.tag_checked_links.insert(ifindex, link);
        Ok(())
    }

    /// Creates, repairs or deletes the veth pair without which the TC program sends nothing on PPPoE interfaces.
    pub fn set_segmenter_enabled(&mut self, is_enabled: bool) -> Result<(), LoadError> {
        let must_go = !is_enabled || self.is_segmenter_broken();
        let program = find_program::<SchedClassifier>(&mut self.ebpf, SEGMENTER_PROGRAM)?;
        if let Some((_pair, link)) = self.segmenter.take_if(|_| must_go) {
            self.segmenter_ifindex.set(0, &0, 0)?;
            let _gone_with_its_device = program.detach(link);
        }
        if self.segmenter.is_none() {
            Segmenter::delete();
        }
        if is_enabled && self.segmenter.is_none() {
            let pair = Segmenter::create().map_err(LoadError::Segmenter)?;
            let link = tc::attach(program, pair.output_ifindex)?;
            self.segmenter_ifindex.set(0, &pair.input_ifindex, 0)?;
            self.segmenter = Some((pair, link));
        }
        Ok(())
    }

    /// Whether another process has deleted the veth pair for PPPoE, or set it down.
    pub fn is_segmenter_broken(&self) -> bool {
        self.segmenter
            .as_ref()
            .is_some_and(|(it, _)| !it.is_intact())
    }

    /// Adds the egress filter that applies [`types::shaping::QueueMark::with_fence`] to the `clsact` qdisc of `device`.
    /// The filter stays until the caller deletes it.
    pub fn attach_queue_fence(&mut self, device: &str, priority: u16) -> Result<(), LoadError> {
        if self.liveness.is_none() {
            self.liveness = Some(self.fill_liveness_array()?);
        }
        tc::add_lasting_filter(
            find_program(&mut self.ebpf, FENCE_PROGRAM)?,
            tc::ifindex_of(device)?,
            aya::programs::TcAttachType::Egress,
            priority,
        )
    }

    fn fill_liveness_array(&mut self) -> Result<OwnedFd, LoadError> {
        let Some(Map::ProgramArray(map)) = self.ebpf.map("liveness") else {
            return Err(LoadError::MissingFromObject("liveness"));
        };
        // Linux releases the files of a killed process from the highest descriptor down, and waits for an RCU grace
        // period at each packet socket.
        let descriptor = duplicate_to_high_number(map.fd().as_fd()).map_err(LoadError::Mmap)?;
        let mut array: ProgramArray<MapData> = take_map(&mut self.ebpf, "liveness")?;
        array.set(
            0,
            find_program::<SchedClassifier>(&mut self.ebpf, ALIVE_PROGRAM)?.fd()?,
            0,
        )?;
        Ok(descriptor)
    }

    /// Replaces the filter of an `ETH_P_ALL` packet socket by the one that selects frames for the TC
    /// program. A device must have only one such socket or fanout group.
    pub fn attach_socket_filter(&mut self, socket: BorrowedFd<'_>) -> Result<(), LoadError> {
        Ok(find_program::<SocketFilter>(&mut self.ebpf, FILTER_PROGRAM)?.attach(socket)?)
    }

    /// Opens an `AF_XDP` socket for `frames` frames, a power of two, on one receive queue. It gets the frames that
    /// [`Program::redirect_to_xsk`] selects. Returns `None` for a queue beyond the 64th.
    pub fn open_af_xdp_socket(
        &mut self,
        ifindex: u32,
        queue: u32,
        frames: u32,
    ) -> Result<Option<Receiver>, LoadError> {
        if queue >= u32::from(MAX_XSK_QUEUES) {
            return Ok(None);
        }
        let first = self.xsk_map_base_index(ifindex)?;
        let receiver = Receiver::open(ifindex, queue, frames).map_err(LoadError::XskSetup)?;
        let socket = receiver.as_fd().as_raw_fd();
        self.xsk_sockets.set(first + queue, socket, 0)?;
        Ok(Some(receiver))
    }

    /// Sends an interface's unmatched frames for `macs` to the device's `AF_XDP` sockets.
    pub fn redirect_to_xsk(
        &mut self,
        slot: InterfaceSlot,
        macs: [MacAddr; 3],
    ) -> Result<(), LoadError> {
        let row = XskRedirect {
            first_socket_index: self.xsk_map_base_index(slot.ifindex)?,
            macs: macs.map(|mac| mac.0),
            unused: 0,
        };
        Ok(self
            .xsk_redirects
            .insert(&xsk_redirect_key(slot), &row, 0)?)
    }

    /// Stops redirecting an interface's frames to the `AF_XDP` sockets, undoing [`Program::redirect_to_xsk`].
    pub fn stop_xsk_redirect(&mut self, slot: InterfaceSlot) {
        let _absent = self.xsk_redirects.remove(&xsk_redirect_key(slot));
    }

    fn xsk_map_base_index(&mut self, ifindex: u32) -> Result<u32, LoadError> {
        if let Some(first) = self.first_sockets.get(&ifindex) {
            return Ok(*first);
        }
        let mut all = (0..u32::from(MAX_XSK_DEVICES)).map(|row| row * u32::from(MAX_XSK_QUEUES));
        let taken = &self.first_sockets;
        let free = all.find(|first| taken.values().all(|it| it != first));
        let first = free.ok_or(LoadError::TableFull(MAX_XSK_DEVICES, "devices with AF_XDP"))?;
        self.first_sockets.insert(ifindex, first);
        Ok(first)
    }

    /// Detaches all hooks from a device.
    pub fn detach(&mut self, ifindex: u32) -> Result<(), LoadError> {
        self.first_sockets.remove(&ifindex);
        self.tag_checked_links.remove(&ifindex);
        self.detach_tc(ifindex)?;
        if let Some(link) = self.xdp_links.remove(&ifindex) {
            find_program::<Xdp>(&mut self.ebpf, FAST_PATH_PROGRAM)?.detach(link)?;
        }
        self.interfaces.set_accepts_tagged_frames(ifindex, false)
    }

    fn detach_tc(&mut self, ifindex: u32) -> Result<(), LoadError> {
        if let Some(link) = self.tc_links.remove(&ifindex) {
            // A `clsact` filter disappears with its qdisc or device.
            let _gone =
                find_program::<SchedClassifier>(&mut self.ebpf, tc::TC_PROGRAM_NAME)?.detach(link);
        }
        Ok(())
    }

    /// Runs the XDP program on `frame` as if it arrived on `ifindex`, and returns the frame if the program
    /// redirects it. Counters change as usual. A redirect to a [`Receiver`] looks the same.
    pub fn test_run(&self, ifindex: u32, frame: &[u8]) -> Result<Option<Vec<u8>>, LoadError> {
        let program = self.ebpf.program(FAST_PATH_PROGRAM);
        let program: &Xdp = program
            .ok_or(LoadError::MissingFromObject(FAST_PATH_PROGRAM))?
            .try_into()?;
        let program = program.fd()?;
        test_run(program.as_fd(), ifindex, frame).map_err(LoadError::TestRun)
    }
}

fn xsk_redirect_key(slot: InterfaceSlot) -> [u32; 2] {
    [slot.ifindex, slot.vlan.0.into()]
}

fn find_program<'e, P>(ebpf: &'e mut Ebpf, name: &'static str) -> Result<&'e mut P, LoadError>
where
    &'e mut P: TryFrom<&'e mut aya::programs::Program, Error = ProgramError>,
{
    let missing = LoadError::MissingFromObject(name);
    Ok(ebpf.program_mut(name).ok_or(missing)?.try_into()?)
}

/// Takes the map `name` from the loaded object, checking that its key and value sizes match `M`.
fn take_map<M>(ebpf: &mut Ebpf, name: &'static str) -> Result<M, LoadError>
where
    M: TryFrom<aya::maps::Map, Error = MapError>,
{
    let missing = LoadError::MissingFromObject(name);
    Ok(ebpf.take_map(name).ok_or(missing)?.try_into()?)
}
