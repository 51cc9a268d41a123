//! Creates the veth pairs of `type host` device-interfaces. The data plane uses its end like any other device.

use anyhow::Result;
use config::valid::DeviceInterface;
use ipnet::IpNet;

use super::netlink::{Netlink, Veth};

pub(super) async fn ensure_host_interface(device: &DeviceInterface) -> Result<()> {
    let network = device.network_interfaces.first();
    let Some((linux_device, network)) = device.host_veth_name.as_deref().zip(network) else {
        return Ok(());
    };
    let addresses = network.addresses.iter();
    let addresses =
        addresses.filter_map(|it| IpNet::new(it.gateway?, it.interface.prefix_len).ok());
    let veth = Veth {
        linux_device,
        data_plane_device: &device.linux_device_name,
        mtu: network.mtu,
        addresses: addresses.collect(),
        is_noarp_and_link_scoped: false,
    };
    Netlink::open()?.ensure_veth(&veth).await.map(drop)
}

/// Deletes the veth pairs of host interfaces that are not in `devices`, including those left by a crash.
pub(super) async fn delete_unconfigured(devices: &[DeviceInterface]) -> Result<()> {
    let names: Vec<_> = nix::net::if_::if_nameindex()?
        .iter()
        .map(|it| it.name().to_string_lossy().into_owned())
        .collect();
    for name in names {
        let suffix = name.strip_prefix(DeviceInterface::DATA_PLANE_VETH_PREFIX);
        let is_ours = suffix.is_some_and(|giid| giid.parse::<u16>().is_ok());
        if is_ours && devices.iter().all(|it| it.linux_device_name != name) {
            Netlink::open()?.delete_device(&name).await?;
        }
    }
    Ok(())
}
