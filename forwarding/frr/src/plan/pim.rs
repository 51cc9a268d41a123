//! Generates the pimd configuration.

use config::valid::{Pim, PimInterface};

use super::{PlanInputs, Stanza, frr_device_name};

pub(super) fn pimd_config(inputs: PlanInputs<'_>, pim: &Pim) -> Vec<Stanza> {
    // Changed ranges restart pimd, which then classifies every group again. Its routes are held meanwhile.
    let configured = pim.ssm_ranges.iter().map(ToString::to_string);
    let ranges = ["232.0.0.0/8".to_owned()].into_iter().chain(configured);
    let mut text = Vec::new();
    for (range, number) in ranges.zip(1_u32..) {
        let line = format!("ip prefix-list ssm seq {number} permit {range} le 32");
        text.push(Stanza::line(line).changed_only_by_restart());
    }
    text.push(Stanza::line("ip pim ssm prefix-list ssm").changed_only_by_restart());
    // When the last receiver of a group leaves while pimd is on a source's tree, pimd sends a (*,G) Join after its
    // (*,G) Prune (FRR 8.4 to 10). The upstream router would then keep sending the group for 210 s.
    text.push(Stanza::line("ip pim spt-switchover infinity-and-beyond"));
    for (range, address) in &pim.rendezvous_points {
        text.push(Stanza::line(format!("ip pim rp {address} {range}")));
    }
    for punt in inputs.interfaces {
        let entries = pim.interfaces.iter().filter(|it| it.giid == punt.giid);
        let head = format!("interface {}", frr_device_name(punt.giid));
        text.push(Stanza::block(head, entries.flat_map(interface_stanzas)));
    }
    text
}

fn interface_stanzas(interface: &PimInterface) -> [Stanza; 4] {
    // The hold time is 3.5 intervals (RFC 7761 §4.11).
    let hello_s = u16::from(interface.hello_interval_s);
    [
        Stanza::line("ip pim"),
        Stanza::line("ip pim hello").with_trailing_value(&format!("{hello_s} {}", hello_s * 7 / 2)),
        Stanza::line("ip pim drpriority").with_trailing_value(&interface.dr_priority),
        // Only the node's own reports reach pimd.
        Stanza::line("ip igmp"),
    ]
}
