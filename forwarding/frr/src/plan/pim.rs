//! Generates the pimd configuration.

use config::valid::{Pim, PimInterface};

use super::{PlanInputs, Stanza, device};

pub(super) fn text(setting: PlanInputs<'_>, pim: &Pim) -> Vec<Stanza> {
    // Changed ranges restart pimd, which then classifies every group again. Its routes are held meanwhile.
    let ranges = ["232.0.0.0/8".to_owned()]
        .into_iter()
        .chain(pim.ssm_ranges.iter().map(ToString::to_string));
    let mut text: Vec<_> = ranges
        .enumerate()
        .map(|(index, range)| {
            Stanza::line(format!(
                "ip prefix-list ssm seq {} permit {range} le 32",
                index + 1
            ))
            .startup_only()
        })
        .collect();
    text.push(Stanza::line("ip pim ssm prefix-list ssm").startup_only());
    text.extend(
        pim.rendezvous_points
            .iter()
            .map(|(range, address)| Stanza::line(format!("ip pim rp {address} {range}"))),
    );
    text.extend(setting.interfaces.iter().map(|punt_interface| {
        let entries = pim
            .interfaces
            .iter()
            .filter(|it| it.giid == punt_interface.giid);
        Stanza::block(
            format!("interface {}", device(punt_interface.giid)),
            entries.flat_map(interface),
        )
    }));
    text
}

fn interface(interface: &PimInterface) -> [Stanza; 4] {
    // The hold time is 3.5 intervals (RFC 7761 §4.11).
    let hello_s = u16::from(interface.hello_interval_s);
    [
        Stanza::line("ip pim"),
        Stanza::line("ip pim hello").with_value(&format!("{hello_s} {}", hello_s * 7 / 2)),
        Stanza::line("ip pim drpriority").with_value(&interface.dr_priority),
        // Only the node's own reports reach pimd.
        Stanza::line("ip igmp"),
    ]
}
