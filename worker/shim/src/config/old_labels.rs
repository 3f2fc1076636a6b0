//! Migrates a stored [`ContainerConfig`] that has settings in labels instead of fields.
//!
//! Containers outlive the daemon, so this daemon takes over those that an older release has started.

use std::collections::BTreeMap;

use super::{ContainerConfig, HealthCheck};

/// Grace period in milliseconds.
const STOP_GRACE: &str = "swarmd.stop-grace-ms";
/// Health check as JSON, with milliseconds: `[COMMAND, [INTERVAL, TIMEOUT, START_PERIOD, START_INTERVAL], RETRIES]`.
const HEALTH: &str = "swarmd.health";

/// Moves the settings from the labels of a configuration to its fields.
pub fn read(config: &mut ContainerConfig) {
    if let Some(ms) = config.labels.remove(STOP_GRACE).and_then(|ms| ms.parse().ok()) {
        config.stop_grace_ms = ms;
    }
    if let Some(check) = config.labels.remove(HEALTH).and_then(|check| health(&check)) {
        config.health = Some(check);
    }
}

fn health(text: &str) -> Option<HealthCheck> {
    let (command, times, retries): (Vec<String>, [u64; 4], u32) = serde_json::from_str(text).ok()?;
    let [interval_ms, timeout_ms, start_period_ms, start_interval_ms] = times;
    Some(HealthCheck { command, interval_ms, timeout_ms, start_period_ms, start_interval_ms, retries })
}

/// Removes labels with these names from a new container: an image may have them, and they would count as settings.
pub fn remove(labels: &mut BTreeMap<String, String>) {
    labels.retain(|name, _| name != STOP_GRACE && name != HEALTH);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the file that the daemon of a release has written for a container with `--stop-grace-period 1500ms`; all
    /// but the oldest have a health check too. Only the folders in it are shortened.
    fn written_by(file: &str) -> ContainerConfig {
        let mut config = serde_json::from_str(file).unwrap();
        read(&mut config);
        config
    }

    #[test]
    fn containers_of_released_daemons_keep_their_settings() {
        let config = written_by(include_str!("old_labels/80a0fc7.json"));
        assert_eq!((config.stop_grace_ms, config.health), (1500, None));

        let check = HealthCheck {
            command: ["/bin/sh", "-c", "true"].map(str::to_owned).to_vec(),
            interval_ms: 5000,
            timeout_ms: 30_000,
            start_period_ms: 0,
            start_interval_ms: 5000,
            retries: 2,
        };
        for file in [include_str!("old_labels/207b6d1.json"), include_str!("old_labels/ff0f340.json")] {
            let config = written_by(file);
            assert_eq!((config.stop_grace_ms, config.health.as_ref()), (1500, Some(&check)));
            assert_eq!(config.labels["part"], "web");
            assert!(!config.labels.keys().any(|name| name.starts_with("swarmd.")), "{:?}", config.labels);
        }
    }

    #[test]
    fn labels_of_an_image_are_no_settings() {
        let labels = [STOP_GRACE, HEALTH, "other"].map(|name| (name.to_owned(), "of the image".to_owned()));
        let mut labels = BTreeMap::from(labels);
        remove(&mut labels);
        assert_eq!(labels.into_keys().collect::<Vec<_>>(), ["other"]);
    }
}
