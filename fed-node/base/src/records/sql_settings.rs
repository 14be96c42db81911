//! The federation's settings for SQL and call records.

use fed_core::kv::StoreError;
use fed_core::map::MapView;

/// A setting whose value is a whole number.
pub struct NumberSetting {
    pub key: &'static str,
    pub default: &'static str,
    min: u32,
    max: u32,
}

pub const RETENTION_DAYS: NumberSetting = NumberSetting {
    key: "cdr_retention_days",
    default: "90",
    min: 1,
    max: 36_500,
};

pub const MEMORY_MB: NumberSetting = NumberSetting {
    key: "sql_memory_mb",
    default: "256",
    min: 16,
    max: 65_536,
};

impl NumberSetting {
    pub fn parse(&self, text: &str) -> Result<u32, String> {
        let number = text
            .parse()
            .ok()
            .filter(|number| (self.min..=self.max).contains(number));
        number.ok_or_else(|| format!("use a whole number from {} to {}", self.min, self.max))
    }

    pub fn read(&self, view: &MapView<'_>) -> Result<u32, StoreError> {
        let stored = view.setting(self.key)?;
        self.parse(stored.as_ref().map_or(self.default, |stored| stored.value.as_str()))
            .map_err(|why| StoreError::Inconsistent(format!("setting {}: {why}", self.key)))
    }
}
