//! Generates the keepalived, conntrackd and nftables configuration, as their manuals recommend.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::Path;

use lab::topology::Side;
use lab::topology::pair_witness::{
    LAN_GATEWAY, LAN_GATEWAY_V6, SERVER, WAN_ADDRESS, WAN_ADDRESS_V6,
};

/// Writes all configuration files and scripts of the router `side` to `home`.
pub(super) fn write_config_files(
    home: &Path,
    side: Side,
    advertisement_ms: u16,
    background_sessions: u32,
) -> io::Result<()> {
    fs::write(
        home.join("keepalived.conf"),
        keepalived_conf(home, side, advertisement_ms),
    )?;
    fs::write(
        home.join("conntrackd.conf"),
        conntrackd_conf(home, side, background_sessions),
    )?;
    fs::write(home.join("roles.sh"), role_change_script(home))?;
    fs::write(home.join("gateway.sh"), gateway_track_script(home))?;
    fs::write(home.join("nat.nft"), nftables_rules())
}

/// The keepalived configuration: VRRPv3 without preemption, with all virtual routers in one sync group. Startup is
/// delayed by a second; with millisecond intervals, a router would otherwise become master before it has received
/// anything.
fn keepalived_conf(home: &Path, side: Side, advertisement_ms: u16) -> String {
    let (name, home) = (side.name(), home.display());
    let priority = match side {
        Side::A => 110,
        Side::B => 100,
    };
    let interval = f64::from(advertisement_ms) / 1_000.0;
    let text = format!(
        "global_defs {{
    router_id {name}
    vrrp_version 3
    vrrp_priority -20
    vrrp_rt_priority 50
    vrrp_no_swap
    vrrp_startup_delay 1
    vrrp_notify_fifo {home}/roles
}}
track_file gateway {{
    file \"{home}/gateway\"
    weight 0
    init_file 0 overwrite
}}
vrrp_sync_group pair {{
    group {{
        lan
        wan
        lan6
        wan6
    }}
    track_file {{
        gateway
    }}
}}
"
    );
    text + &vrrp_instance_blocks(priority, interval)
}

/// The `vrrp_instance` blocks, one for each network and address family.
fn vrrp_instance_blocks(priority: u8, interval: f64) -> String {
    let mut text = String::new();
    for (network, family, vrid, address) in [
        ("lan", "", 10, format!("{LAN_GATEWAY}/32")),
        ("wan", "", 20, format!("{WAN_ADDRESS}/32")),
        (
            "lan",
            "6",
            10,
            format!("fe80::1/64\n        {LAN_GATEWAY_V6}/128"),
        ),
        (
            "wan",
            "6",
            20,
            format!("fe80::1/64\n        {WAN_ADDRESS_V6}/128"),
        ),
    ] {
        let _infallible = write!(
            text,
            "vrrp_instance {network}{family} {{
    state BACKUP
    nopreempt
    interface {network}0
    use_vmac vrrp{family}.{vrid}
    virtual_router_id {vrid}
    priority {priority}
    advert_int {interval}
    virtual_ipaddress {{
        {address}
    }}
}}
"
        );
    }
    text
}

/// The conntrackd configuration: reliable replication over the HA link, directly into the standby's kernel. This suits
/// an active-standby pair, and gives the fastest takeover.
fn conntrackd_conf(home: &Path, side: Side, background_sessions: u32) -> String {
    // At least conntrackd's default, and twice the expected number of sessions.
    let limit = (2 * background_sessions).max(131_072);
    let buckets = limit / 4;
    let (local, remote, home) = (
        side.switched_ha_address(),
        side.other().switched_ha_address(),
        home.display(),
    );
    format!(
        "Sync {{
    Mode FTFW {{
        ResendQueueSize 131072
        ACKWindowSize 300
        DisableExternalCache On
    }}
    UDP {{
        IPv4_address {local}
        IPv4_Destination_Address {remote}
        Port 3780
        Interface ha0
        Checksum on
    }}
}}
General {{
    Systemd off
    HashSize {buckets}
    HashLimit {limit}
    LogFile {home}/conntrackd.messages
    LockFile {home}/conntrackd.lock
    UNIX {{
        Path {home}/conntrackd.ctl
    }}
    NetlinkBufferSize 2097152
    NetlinkBufferSizeMaxGrowth 8388608
    Filter From Userspace {{
        Protocol Accept {{
            TCP
            UDP
            ICMP
        }}
        Address Ignore {{
            IPv4_address 127.0.0.1
            IPv4_address {local}
            IPv4_address {remote}
        }}
    }}
}}
"
    )
}

/// A script that runs the steps that Debian's conntrackd package prescribes for each role change. It reads the changes
/// from keepalived's FIFO: to run scripts itself, keepalived would have to change its groups, which an unprivileged
/// user namespace forbids.
///
/// The `-t` step is omitted. It flushes the kernel's table a minute later, and without the external cache that table
/// holds the replicas.
fn role_change_script(home: &Path) -> String {
    let home = home.display();
    format!(
        "C=\"/usr/sbin/conntrackd -C {home}/conntrackd.conf\"
while read -r kind name role priority; do
    echo \"$kind $name $role\"
    case \"$kind $role\" in
    'GROUP MASTER') for step in -c -f -R -B; do $C $step; done ;;
    'GROUP BACKUP') $C -n ;;
    esac
done <>{home}/roles
"
    )
}

/// A script that tracks the gateway like a `vrrp_script` with the shortest interval, one second, and `fall 2`. It
/// writes to a tracked file, because keepalived cannot run scripts in the lab's user namespace.
fn gateway_track_script(home: &Path) -> String {
    let home = home.display();
    format!(
        "missed=0 told=0
while sleep 1; do
    if ping -n -q -c 1 -W 1 {SERVER} >/dev/null; then missed=0; else missed=$((missed + 1)); fi
    lost=$((missed >= 2))
    [ $lost = $told ] || echo $lost >{home}/gateway
    told=$lost
done
"
    )
}

/// The nftables rules: source NAT for IPv4 and none for IPv6. As with Tandem, only the LAN may open sessions.
fn nftables_rules() -> String {
    format!(
        "table ip nat {{
    chain postrouting {{
        type nat hook postrouting priority srcnat;
        oifname {{ \"wan0\", \"vrrp.20\" }} ip saddr 192.0.2.0/24 snat to {WAN_ADDRESS}
    }}
}}
table ip6 filter {{
    chain forward {{
        type filter hook forward priority filter; policy drop;
        ct state established,related accept
        ip6 saddr 2001:db8:1::/64 accept
    }}
}}
"
    )
}
