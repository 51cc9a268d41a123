//! Renders the replies of `tandem cluster upgrade`.

use proto::ops::{RolloutReply, RolloutStep, UpgradeMember, UpgradeReply};

use crate::render::Table;
use crate::view::{View, ViewOptions};

impl View for UpgradeReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let titles = ["Member", "Kind", "Software", "Supported versions"];
        let table =
            Table::with_rows(titles, self.members.iter().map(member_row)).render(options.rows);
        let version = self.cluster_version;
        let next = match &self.next_step {
            Some(step) => format!("Next step towards version {}: {step}.", self.target_version),
            None => format!("Version {version} is finalized. No upgrade is in progress."),
        };
        format!("Cluster version {version}\n{table}{next}\n")
    }
}

impl View for RolloutReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.steps.is_empty() {
            return "No upgrade or reboot has been started.\n".to_owned();
        }
        let row = |it: &RolloutStep| [it.name.clone(), it.state.clone(), it.detail.clone()];
        let table = Table::with_rows(["Step", "State", "Detail"], self.steps.iter().map(row))
            .render(options.rows);
        let reason = self.error.as_ref().map_or_default(|it| format!(": {it}"));
        let next = if self.can_roll_back {
            "'tandem cluster upgrade rollback' returns to the former package, and 'status' shows whether to finalize.\n"
        } else {
            ""
        };
        format!(
            "{table}The {} is {}{reason}.\n{next}",
            self.action, self.state
        )
    }
}

fn member_row(member: &UpgradeMember) -> [String; 4] {
    let versions = match member.oldest_version.zip(member.newest_version) {
        Some((oldest, newest)) if oldest == newest => newest.to_string(),
        Some((oldest, newest)) => format!("{oldest} to {newest}"),
        None => "no answer".to_owned(),
    };
    let software = member.software.as_deref().unwrap_or("-").to_owned();
    [member.name.clone(), member.kind.clone(), software, versions]
}
