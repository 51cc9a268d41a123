//! Joins a veth to a VPN device with the programs of `bpf/tunnel_join.c`.

use aya::programs::tc::qdisc_add_clsact;
use aya::programs::{SchedClassifier, TcAttachType};
use aya::{EbpfLoader, include_bytes_aligned};
use types::MacAddr;

use crate::error::LoadError;
use crate::tc;

static BPF_OBJECT: &[u8] = include_bytes_aligned!("../bpf/tunnel_join.o");

/// Makes each of two devices in the calling thread's namespace transmit the IP packets that the other receives, until
/// they are deleted. Frames on `veth` have [`MacAddr::PUNT_INTERFACE`] as both addresses. Replaces an earlier join.
pub fn join_vpn_device(veth: &str, vpn_device: &str) -> Result<(), LoadError> {
    let (veth_ifindex, vpn_ifindex) = (tc::ifindex_of(veth)?, tc::ifindex_of(vpn_device)?);
    let mut ebpf = EbpfLoader::new()
        .override_global("veth_ifindex", &veth_ifindex, true)
        .override_global("vpn_ifindex", &vpn_ifindex, true)
        .override_global("mac_address", &MacAddr::PUNT_INTERFACE.0, true)
        .load(BPF_OBJECT)?;
    for (name, ifindex) in [
        ("tandem_to_veth", vpn_ifindex),
        ("tandem_to_vpn", veth_ifindex),
    ] {
        let program = ebpf.program_mut(name);
        let program: &mut SchedClassifier =
            (program.ok_or(LoadError::MissingFromObject(name))?).try_into()?;
        program.load()?;
        let _may_exist = qdisc_add_clsact(ifindex);
        tc::remove_ingress_filter(ifindex, name);
        tc::add_lasting_filter(program, ifindex, TcAttachType::Ingress, 0)?;
    }
    Ok(())
}
