//! Daily work in the shell, on the pair that `tandem setup` writes.

mod faults;
mod rig;
mod tasks;
mod tools;

use lab::harness::{Case, case};

use self::faults::show_faults_and_doctor_name_each_planted_fault;
use self::tasks::documented_tasks_take_at_most_four_lines_and_change_the_traffic;
use self::tools::{
    cluster_token_waits_for_a_starting_node, ping_resolves_names_and_capture_prints_its_packets,
};

pub(crate) const CASES: &[Case] = &[
    case!(documented_tasks_take_at_most_four_lines_and_change_the_traffic),
    case!(show_faults_and_doctor_name_each_planted_fault),
    case!(ping_resolves_names_and_capture_prints_its_packets),
    case!(cluster_token_waits_for_a_starting_node),
];
