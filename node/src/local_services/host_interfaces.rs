//! Creates the veth pairs of `type host` device-interfaces. The data plane uses its end like any other device.

use anyhow::Result;
use config::valid::DeviceInterface;
use ipnet::IpNet;

use super::netlink::{Netlink, Veth};

/// Creates or repairs the veth pair of `device`, if it is a host interface.
pub(super) async fn ensure_host_interface(device: &DeviceInterface) -> Result<()> {
    let network = device.network_interfaces.first();
    let Some((linux_device, network)) = device.host_device.as_deref().zip(network) else {
        return Ok(());
    };
    let addresses = network.addresses.iter();
    let addresses =
        addresses.filter_map(|it| IpNet::new(it.gateway?, it.interface.prefix_len).ok());
    let veth = Veth {
        linux_device,
        data_plane_device: &device.interface_name,
        mtu: network.mtu,
        addresses: addresses.collect(),
        is_internal: false,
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
        let suffix = name.strip_prefix(DeviceInterface::HOST_PREFIX);
        let is_ours = suffix.is_some_and(|giid| giid.parse::<u16>().is_ok());
        if is_ours && devices.iter().all(|it| it.interface_name != name) {
            Netlink::open()?.delete_device(&name).await?;
        }
    }
    Ok(())
}
