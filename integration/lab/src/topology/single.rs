//! One node between a generator and a sink, on direct wires: the topology of the forwarding benchmarks.
//!
//! ```text
//! generator ── lan0 ═══ lan0 [ node ] wan0 ═══ wan0 ── sink
//!  192.0.2.100          .1          203.0.113.1         .10
//!                  2001:db8:1::1          2001:db8:2::1     ::10
//! ```

use std::path::Path;

use super::pair_witness::{CLIENT, LAN_GATEWAY, SERVER, SERVER_V6, ip_prefix};
use crate::host::{Host, HostError};
use crate::site::{HostSpec, RouterSpec};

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
        let traffic_generator = Host::new("generator")?;
        let node = HostSpec::new("node")
            .without_ipv6()
            .cable(&traffic_generator, "lan0")
            .build()?;
        traffic_generator.add_address("lan0", ip_prefix(CLIENT, 24))?;
        traffic_generator.add_route("default", LAN_GATEWAY)?;
        let traffic_sink = HostSpec::new("sink")
            .cable(&node, "wan0")
            .addresses([ip_prefix(SERVER, 24), ip_prefix(SERVER_V6, 64)])
            .build()?;
        Ok(Self {
            traffic_generator,
            node,
            traffic_sink,
        })
    }
}

/// The router `single`. `port` and `fast_path` are the `node.toml` values for packet I/O, and `processors` is the
/// number of session processors.
pub fn router(program: &Path, port: &str, fast_path: &str, processors: usize) -> RouterSpec {
    let count = format!("session-processor-count  {processors}");
    RouterSpec::new(program)
        .named("lab", "single")
        .standalone("a")
        .node_keys(&format!("port = \"{port}\""))
        .fast_path(fast_path)
        .config(&SITE_CONFIG.replace("session-processor-count  1", &count))
}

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
    use crate::cluster::Member;
    use crate::topology::Side;

    #[test]
    fn generated_single_node_files_pass_validation() {
        for (port, fast_path) in [("raw", "auto"), ("pnet", "off")] {
            let router = router(Path::new("tandem"), port, fast_path, 2);
            let read = config::bootstrap::read(
                &router.node_toml(Member::Node(Side::A), Path::new("/run/lab")),
            );
            assert!(read.is_ok(), "{read:#?}");
            let site = router.config_text().unwrap();
            assert!(site.contains("session-processor-count  2"));
            let site = config::parse(&site).and_then(|site| site.validate());
            assert!(site.is_ok(), "{site:#?}");
        }
    }
}
