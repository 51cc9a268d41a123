//! Changes device settings, and saves their former values for restoration.
//!
//! The values are also kept in a file, because a device can leave the configuration after a
//! restart. The file's first line is the boot ID; each other line is `DEVICE IFINDEX SETTING VALUE`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use runtime::files;

use super::lookup;
use super::setting::Setting;

/// The original values of changed settings, each with the device's interface index, by device name and setting.
type OriginalValues = BTreeMap<(String, Setting), (u32, String)>;

struct SavedSettings {
    file: Option<PathBuf>,
    values: OriginalValues,
}

/// The original values of all device settings that the node has changed. It is global, like the settings themselves.
static SAVED_SETTINGS: Mutex<SavedSettings> = Mutex::new(SavedSettings {
    file: None,
    values: BTreeMap::new(),
});

/// Keeps the former settings of devices in `directory`, and takes over those that an earlier
/// process saved there. Call it before the data plane starts.
pub fn save_device_settings_in(directory: &Path) {
    let file = directory.join("device-settings");
    let text = std::fs::read_to_string(&file).unwrap_or_default();
    *SAVED_SETTINGS.lock() = SavedSettings {
        file: Some(file),
        values: decode(&text, &boot_id()),
    };
    let changed = changed_devices();
    for device in changed.iter().filter(|it| lookup::query_device(it).is_ok()) {
        xdp::remove_stale_filter(device);
    }
}

/// Sets `settings` on `device` to their required values, after saving the original ones. Returns those that could not
/// be written.
pub(super) fn save_and_apply(device: &str, settings: &[Setting]) -> Vec<(Setting, io::Error)> {
    let (mut changes, mut failures) = (Vec::new(), Vec::new());
    for &setting in settings {
        match setting.read(device) {
            Ok(value) if value != setting.required_value() => changes.push((setting, value)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                failures.push((setting, error));
            }
            Ok(_) | Err(_) => {}
        }
    }
    if !changes.is_empty()
        && let Ok(found) = lookup::query_device(device)
    {
        let mut saved = SAVED_SETTINGS.lock();
        let mut is_new = false;
        for (setting, value) in &changes {
            let entry = (found.ifindex, value.clone());
            let key = (device.to_owned(), *setting);
            is_new |= saved.values.insert(key, entry.clone()) != Some(entry);
        }
        if is_new {
            saved.write_file();
        }
    }
    for (setting, _) in changes {
        if let Err(error) = setting.write(device, setting.required_value()) {
            failures.push((setting, error));
        }
    }
    failures
}

/// Restores the original values of `settings` on `device`, unless the device has been recreated. The kernel's IP stack
/// stays off until the operator releases the device.
pub fn restore(device: &str, settings: impl IntoIterator<Item = Setting>) {
    let current = lookup::query_device(device).ok().map(|it| it.ifindex);
    let mut is_changed = false;
    for setting in settings {
        let key = (device.to_owned(), setting);
        let entry = SAVED_SETTINGS.lock().values.remove(&key);
        is_changed |= entry.is_some();
        if let Some((ifindex, value)) = entry
            && current == Some(ifindex)
            && !matches!(setting, Setting::Sysctl(..))
            && let Err(error) = setting.write(device, &value)
        {
            tracing::warn!(device, setting = setting.name(), %error, "cannot restore a device setting");
        }
    }
    if is_changed {
        SAVED_SETTINGS.lock().write_file();
    }
}

pub(super) fn changed_devices() -> BTreeSet<String> {
    let saved = SAVED_SETTINGS.lock();
    saved.values.keys().map(|(it, _)| it.clone()).collect()
}

pub(super) fn devices_with_changed(setting: Setting) -> Vec<String> {
    let saved = SAVED_SETTINGS.lock();
    let keys = saved.values.keys();
    keys.filter(|it| it.1 == setting)
        .map(|it| it.0.clone())
        .collect()
}

impl SavedSettings {
    fn write_file(&self) {
        let Some(file) = &self.file else {
            return;
        };
        let content = encode(&self.values, &boot_id());
        if let Err(error) = files::replace_unless_hung(file, &content, files::ReadAccess::Everybody)
        {
            tracing::warn!(file = %file.display(), %error, "cannot save the former device settings");
        }
    }
}

fn boot_id() -> String {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    id.unwrap_or_default().trim().to_owned()
}

fn encode(values: &OriginalValues, boot: &str) -> String {
    let lines = values.iter().map(|((device, setting), (ifindex, value))| {
        format!("{device} {ifindex} {} {value}\n", setting.name())
    });
    std::iter::once(format!("{boot}\n")).chain(lines).collect()
}

/// Parses the file of saved device settings. Skips invalid lines, and the whole `text` if its boot ID is not `boot`.
fn decode(text: &str, boot: &str) -> OriginalValues {
    let mut lines = text.lines();
    if lines.next() != Some(boot) {
        return OriginalValues::new();
    }
    let entry = |line: &str| {
        let [device, ifindex, name, value] = *line.split(' ').collect::<Vec<_>>() else {
            return None;
        };
        let setting = Setting::all().find(|it| it.name() == name)?;
        let value = value.parse::<i32>().ok()?.to_string();
        Some(((device.to_owned(), setting), (ifindex.parse().ok()?, value)))
    };
    lines.filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_device_settings_are_decoded_only_with_the_same_boot_id() {
        let entry = |setting| (("eth0.10".to_owned(), setting), (7, "1".to_owned()));
        let values: OriginalValues = Setting::all().map(entry).collect();
        let text = encode(&values, "boot");
        assert_eq!(decode(&text, "boot"), values);
        assert_eq!(decode(&text, "other"), OriginalValues::new());
        for length in 0..text.len() {
            let partial = decode(&text[..length], "boot");
            assert!(partial.iter().all(|(key, value)| values[key] == *value));
        }
        let invalid = "boot\neth0 x rx-gro 1\neth0 1 unknown 1\neth0 1 rx-gro on\n\n";
        assert_eq!(decode(invalid, "boot"), OriginalValues::new());
    }
}
