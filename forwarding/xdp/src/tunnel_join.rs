//! Joins a veth to a VPN device with the programs of `bpf/tunnel_join.c`.

use aya::programs::tc::{NlOptions, TcAttachOptions, qdisc_add_clsact, qdisc_detach_program};
use aya::programs::{SchedClassifier, TcAttachType};
use aya::{EbpfLoader, include_bytes_aligned};
use nix::net::if_::if_nametoindex;
use types::MacAddr;

use crate::error::LoadError;

static BPF_OBJECT: &[u8] = include_bytes_aligned!("../bpf/tunnel_join.o");

/// Makes each of two devices in the calling thread's namespace transmit the IP packets that the other receives, until
/// they are deleted. Frames on `veth` have [`MacAddr::PUNT_INTERFACE`] as both addresses. Replaces an earlier join.
pub fn join_vpn_device(veth: &str, vpn_device: &str) -> Result<(), LoadError> {
    let ifindex = |name| if_nametoindex(name).map_err(|it| LoadError::Attach(it.to_string()));
    let (veth_ifindex, vpn_ifindex) = (ifindex(veth)?, ifindex(vpn_device)?);
    let mut ebpf = EbpfLoader::new()
        .override_global("veth_ifindex", &veth_ifindex, true)
        .override_global("vpn_ifindex", &vpn_ifindex, true)
        .override_global("mac_address", &MacAddr::PUNT_INTERFACE.0, true)
        .load(BPF_OBJECT)?;
    for (name, device) in [("tandem_to_veth", vpn_device), ("tandem_to_vpn", veth)] {
        let program = ebpf.program_mut(name);
        let program: &mut SchedClassifier =
            (program.ok_or(LoadError::MissingFromObject(name))?).try_into()?;
        program.load()?;
        let _may_exist = qdisc_add_clsact(device);
        let _may_be_absent = qdisc_detach_program(device, TcAttachType::Ingress, name);
        let filter = TcAttachOptions::Netlink(NlOptions::default());
        let link = program.attach_with_options(device, TcAttachType::Ingress, filter)?;
        // A netlink attachment holds no resource, and dropping it would delete the filter.
        std::mem::forget(program.take_link(link)?);
    }
    Ok(())
}
