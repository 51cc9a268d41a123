//! The XDP program for a veth, whose peer can pass a VLAN tag as metadata.
//!
//! Only a program that is bound to its device can ask for that tag, from Linux 6.8, and aya loads no such program. This
//! module puts the question in front of the ordinary program. A frame with such a tag goes to TC, which sees it.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};

use aya::Ebpf;
use aya::maps::Map;
use aya_obj::Object;
use aya_obj::btf::{Btf, BtfKind};

use crate::syscall::{LinkedProgram, attach_device_bound_xdp, load_types};

/// One BPF instruction.
pub(crate) type Instruction = [u8; 8];

/// Attaches the XDP program with the check for hidden VLAN tags.
pub(crate) struct TagCheckedProgram {
    maps: BTreeMap<String, OwnedFd>,
    /// `None` until its first use, because reading the kernel's BTF takes time.
    linked: Option<LinkedProgram>,
}

impl TagCheckedProgram {
    /// Keeps the maps of `ebpf` that an XDP program can use.
    pub(crate) fn new(ebpf: &Ebpf) -> io::Result<Self> {
        let mut maps = BTreeMap::new();
        for (name, map) in ebpf.maps() {
            if let Map::Array(data)
            | Map::ArrayOfMaps(data)
            | Map::HashMap(data)
            | Map::PerCpuArray(data)
            | Map::RingBuf(data)
            | Map::XskMap(data) = map
            {
                maps.insert(name.to_owned(), data.fd().as_fd().try_clone_to_owned()?);
            }
        }
        Ok(Self { maps, linked: None })
    }

    /// Attaches the program `name` of `object` in the driver of a device, until the returned link is closed.
    pub(crate) fn attach(
        &mut self,
        object: &[u8],
        name: &str,
        ifindex: u32,
    ) -> io::Result<OwnedFd> {
        let linked = self
            .linked
            .take()
            .map_or_else(|| self.link(object, name), Ok)?;
        attach_device_bound_xdp(self.linked.insert(linked), ifindex)
    }

    fn link(&self, object: &[u8], name: &str) -> io::Result<LinkedProgram> {
        let mut code = tag_check()?;
        let mut object = Object::parse(object).map_err(io::Error::other)?;
        // A kernel that has the function of the tag check knows every kind of type.
        let btf = object
            .fixup_and_sanitize_btf(|| Some(|_| true))
            .map_err(io::Error::other)?;
        let types = load_types(&btf.ok_or(io::ErrorKind::NotFound)?.to_bytes())?;
        let sections = object.functions.keys().map(|it| it.0).collect();
        let definitions = std::mem::take(&mut object.maps);
        let maps = definitions.iter().map(|(name, definition)| {
            // Only other programs use the maps without a descriptor.
            let descriptor = self.maps.get(name).map_or(-1, OwnedFd::as_raw_fd);
            (name.as_str(), descriptor, definition)
        });
        object
            .relocate_maps(maps, &sections)
            .map_err(io::Error::other)?;
        object.relocate_calls(&sections).map_err(io::Error::other)?;
        let program = object.programs.get(name);
        let function = program.and_then(|it| object.functions.get(&it.function_key()));
        let function = function.ok_or(io::ErrorKind::NotFound)?;
        // The tag check becomes the start of the first function, and moves the others.
        let shift = u32::try_from(code.len()).map_err(io::Error::other)?;
        let start = |offset| if offset == 0 { 0 } else { offset + shift };
        let functions = function
            .func_info
            .func_info
            .iter()
            .map(|it| [start(it.insn_off), it.type_id])
            .collect();
        let instructions = function.instructions.iter();
        code.extend(
            instructions
                .map(|it| instruction(it.code, (it.dst_reg(), it.src_reg()), it.off, it.imm)),
        );
        Ok(LinkedProgram {
            code,
            types,
            functions,
        })
    }
}

/// The instructions that return `XDP_PASS` unless the driver reports that the frame has no tag as metadata.
fn tag_check() -> io::Result<Vec<Instruction>> {
    const MOVE: u8 = 0xbf;
    const MOVE_CONSTANT: u8 = 0xb7;
    const ADD_CONSTANT: u8 = 0x07;
    const STORE_CONSTANT: u8 = 0x7a;
    const CALL: u8 = 0x85;
    const JUMP_IF_EQUAL_32: u8 = 0x16;
    const EXIT: u8 = 0x95;
    const BPF_PSEUDO_KFUNC_CALL: u8 = 2;
    const XDP_PASS: i32 = 2;
    let types = Btf::from_sys_fs().map_err(io::Error::other)?;
    let function = types.id_by_type_name_kind("bpf_xdp_metadata_rx_vlan_tag", BtfKind::Func);
    let function = function.map_err(io::Error::other)?.cast_signed();
    Ok(vec![
        instruction(MOVE, (6, 1), 0, 0),
        // The function writes the tag's protocol and value to the stack.
        instruction(STORE_CONSTANT, (10, 0), -8, 0),
        instruction(MOVE, (2, 10), 0, 0),
        instruction(ADD_CONSTANT, (2, 0), 0, -8),
        instruction(MOVE, (3, 10), 0, 0),
        instruction(ADD_CONSTANT, (3, 0), 0, -4),
        instruction(CALL, (0, BPF_PSEUDO_KFUNC_CALL), 0, function),
        instruction(JUMP_IF_EQUAL_32, (0, 0), 2, -libc::ENODATA),
        instruction(MOVE_CONSTANT, (0, 0), 0, XDP_PASS),
        instruction(EXIT, (0, 0), 0, 0),
        instruction(MOVE, (1, 6), 0, 0),
    ])
}

/// Encodes an instruction for a little-endian machine, like the committed BPF object.
const fn instruction(code: u8, (dst, src): (u8, u8), offset: i16, constant: i32) -> Instruction {
    let ([low, high], [first, second, third, fourth]) =
        (offset.to_le_bytes(), constant.to_le_bytes());
    [
        code,
        src << 4 | dst,
        low,
        high,
        first,
        second,
        third,
        fourth,
    ]
}
