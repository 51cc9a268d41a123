//! Temperature, fan and power metrics from the kernel's hwmon class (Documentation/hwmon/sysfs-interface). Each chip
//! has a directory with files such as `temp1_input`, `temp1_label` and `temp1_alarm`.

use std::path::{Path, PathBuf};

use telemetry::{Measurement, kinds};

/// The sensor metrics of all chips in the hwmon directory `class`. A virtual machine has none.
pub(super) fn read_sensors(class: &Path) -> Vec<Measurement> {
    let chips = directory_entries(class).into_iter();
    let files = chips.flat_map(|chip| directory_entries(&chip));
    let sensors = files.filter_map(|it| sensor_measures(&it));
    sensors.flatten().collect()
}

/// The `hw.status` metric with the attributes `named`, as one measurement per hardware state: 1 for `state` and 0 for
/// the others.
pub(super) fn hw_status_measures(named: &[(&'static str, &str)], state: &str) -> Vec<Measurement> {
    kinds::HW_STATUS.one_hot_measurements(named, ("hw.state", &["ok", "degraded", "failed"]), state)
}

fn directory_entries(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|it| it.path()).collect()
}

/// The metrics of the hwmon sensor whose reading is in `file`; `None` if `file` is no reading of an exported sensor
/// type.
fn sensor_measures(file: &Path) -> Option<Vec<Measurement>> {
    let (sensor, item) = file.file_name()?.to_str()?.split_once('_')?;
    let directory = file.parent()?;
    let text = |name: &str| {
        let text = std::fs::read_to_string(directory.join(name)).ok()?;
        Some(text.trim().to_owned())
    };
    let of = |item: &str| text(&format!("{sensor}_{item}"));
    let (chip, label) = ["input", "average"]
        .contains(&item)
        .then(|| (text("name"), of("label")))?;
    let (chip, label) = (chip?, label.unwrap_or_else(|| sensor.to_owned()));
    let (kind, what, divisor) = match (sensor.trim_end_matches(char::is_numeric), item) {
        ("temp", "input") => (&kinds::TEMPERATURE, "temperature", 1e3),
        ("fan", "input") => (&kinds::FAN, "fan", 1.0),
        ("power", "average") if chip == "power_meter" => (&kinds::POWER, "enclosure", 1e6),
        // PMBus labels output power `pout`.
        ("power", "input") if label.starts_with("pout") => {
            (&kinds::POWER_SUPPLY, "power_supply", 1e6)
        }
        _ => return None,
    };
    let id = format!("{}/{sensor}", directory.file_name()?.to_str()?);
    let named = [
        ("hw.id", id.as_str()),
        ("hw.type", what),
        ("hw.name", &format!("{chip} {label}")),
    ];
    let is_set = |flag| of(flag).is_some_and(|it| it != "0");
    let reading = of(item).and_then(|it| it.parse::<f64>().ok());
    let reading = reading.filter(|_| !is_set("fault"));
    let state = match reading {
        None => "failed",
        Some(_) if is_set("alarm") || is_set("crit_alarm") => "degraded",
        Some(_) => "ok",
    };
    let mut all = hw_status_measures(&named, state);
    all.extend(reading.map(|it| kind.measurement(&named, it / divisor)));
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hwmon_readings_convert_to_base_units_with_their_status() {
        let class = tempfile::tempdir().unwrap();
        for line in [
            "0/name psu",
            "0/temp1_input 41500",
            "0/temp1_alarm 1",
            "0/fan1_input 900",
            "0/fan2_input 0",
            "0/fan2_fault 1",
            "0/power1_input 7",
            "0/power2_input 80000000",
            "0/power2_label pout1",
            "0/in1_input 12000",
            "1/name power_meter",
            "1/power1_average 95000000",
        ] {
            let (name, text) = line.split_once(' ').unwrap();
            let file = class.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, format!("{text}\n")).unwrap();
        }
        let found = read_sensors(class.path());
        let mut wanted = Vec::new();
        for (kind, [id, what, name, state], value) in [
            (
                &kinds::TEMPERATURE,
                ["0/temp1", "temperature", "psu temp1", "degraded"],
                Some(41.5),
            ),
            (
                &kinds::FAN,
                ["0/fan1", "fan", "psu fan1", "ok"],
                Some(900.0),
            ),
            (&kinds::FAN, ["0/fan2", "fan", "psu fan2", "failed"], None),
            (
                &kinds::POWER_SUPPLY,
                ["0/power2", "power_supply", "psu pout1", "ok"],
                Some(80.0),
            ),
            (
                &kinds::POWER,
                ["1/power1", "enclosure", "power_meter power1", "ok"],
                Some(95.0),
            ),
        ] {
            let named = [("hw.id", id), ("hw.type", what), ("hw.name", name)];
            wanted.extend(hw_status_measures(&named, state));
            wanted.extend(value.map(|it| kind.measurement(&named, it)));
        }
        assert!(
            found.len() == wanted.len() && wanted.iter().all(|it| found.contains(it)),
            "{found:?}"
        );
    }
}
