//! One node between a generator and a sink, on direct wires: the topology of the forwarding benchmarks.
//!
//! ```text
//! generator ── lan0 ═══ lan0 [ node ] wan0 ═══ wan0 ── sink
//!  192.0.2.100          .1          203.0.113.1         .10
//!                  2001:db8:1::1          2001:db8:2::1     ::10
//! ```

use std::path::Path;

use crate::cluster::MemberFile;
use crate::host::{Host, HostError, NetChange};
use crate::link::DirectLink;

use super::pair_witness::{
    CLIENT, LAN_GATEWAY, SERVER, SERVER_V6, ip_prefix, ipv4_default_route_prefix,
};

/// The hosts of the single-node topology: generator, node and sink.
#[derive(Debug)]
pub struct SingleNodeNetwork {
    /// The traffic generator, with `lan0`, [`CLIENT`] and a default route.
    pub traffic_generator: Host,
    /// The router's host, with `lan0` and `wan0`, both without addresses.
    pub node: Host,
    /// The traffic sink, with `wan0`, [`SERVER`] and [`SERVER_V6`].
    pub traffic_sink: Host,
}

impl SingleNodeNetwork {
    /// Builds the network with all links up and no process running.
    pub fn build() -> Result<Self, HostError> {
        let [traffic_generator, node, traffic_sink] = [
            Host::new("generator")?,
            Host::new("node")?,
            Host::new("sink")?,
        ];
        node.set_sysctl("ipv6.conf.default.disable_ipv6", "1")?;
        DirectLink::between(&traffic_generator, &node, "lan0")?;
        DirectLink::between(&node, &traffic_sink, "wan0")?;
        traffic_generator.apply(&[
            NetChange::Address("lan0", ip_prefix(CLIENT, 24)),
            NetChange::Route {
                to: ipv4_default_route_prefix(),
                via: LAN_GATEWAY.into(),
            },
        ])?;
        traffic_sink.apply(&[
            NetChange::Address("wan0", ip_prefix(SERVER, 24)),
            NetChange::Address("wan0", ip_prefix(SERVER_V6, 64)),
        ])?;
        Ok(Self {
            traffic_generator,
            node,
            traffic_sink,
        })
    }
}

/// The files of the node whose directory is `home`. `port` and `fast_path` are the `node.toml` values for packet I/O,
/// and `processors` is the number of session processors.
pub fn node_files(home: &Path, port: &str, fast_path: &str, processors: usize) -> [MemberFile; 2] {
    let home = home.display();
    let bootstrap = format!(
        "cluster = \"lab\"
router = \"single\"
node = \"a\"
insecure-lab = true
data-directory = \"{home}/data\"
api-socket = \"{home}/tandem.sock\"
configuration = \"{home}/site.conf\"
port = \"{port}\"
fast-path = \"{fast_path}\"

[[member]]
id = 1
name = \"a\"
kind = \"node\"
addresses = [\"127.0.0.1:7400\"]
"
    );
    [
        MemberFile {
            name: "node.toml",
            text: bootstrap,
        },
        MemberFile {
            name: "site.conf",
            text: SITE_CONFIG.replace(
                ONE_SESSION_PROCESSOR_CONFIG,
                &format!("session-processor-count  {processors}"),
            ),
        },
    ]
}

const ONE_SESSION_PROCESSOR_CONFIG: &str = "session-processor-count  1";

const SITE_CONFIG: &str = "\
config
    authority
        name  lab
        tenant  lan
            name  lan
        exit
        service  internet
            name  internet
            address  0.0.0.0/0
            access-policy  lan
                source  lan
                permission  allow
            exit
        exit
        service  internet6
            name  internet6
            address  ::/0
            access-policy  lan
                source  lan
                permission  allow
            exit
            source-nat  disabled
        exit
        router  single
            name  single
            service-route  internet
                name  internet
                service-name  internet
                use-learned-routes  true
            exit
            service-route  internet6
                name  internet6
                service-name  internet6
                use-learned-routes  true
            exit
            node  a
                name  a
                session-processor-mode  manual
                session-processor-count  1
                device-interface  lan
                    name  lan
                    interface-name  lan0
                    network-interface  lan
                        name  lan
                        global-id  1
                        tenant  lan
                        address  192.0.2.1
                            prefix-length  24
                        exit
                        address  2001:db8:1::1
                            prefix-length  64
                        exit
                    exit
                exit
                device-interface  wan
                    name  wan
                    interface-name  wan0
                    network-interface  wan
                        name  wan
                        global-id  2
                        source-nat  true
                        address  203.0.113.1
                            prefix-length  24
                        exit
                        address  2001:db8:2::1
                            prefix-length  64
                        exit
                    exit
                exit
            exit
        exit
    exit
exit
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_single_node_files_pass_validation() {
        for (port, fast_path) in [("raw", "auto"), ("pnet", "off")] {
            let [bootstrap, site] = node_files(Path::new("/run/lab"), port, fast_path, 2);
            let read = config::bootstrap::read(&bootstrap.text);
            assert!(read.is_ok(), "{read:#?}");
            assert!(site.text.contains("session-processor-count  2"));
            let site = config::parse(&site.text).and_then(|site| site.validate());
            assert!(site.is_ok(), "{site:#?}");
        }
    }
}
