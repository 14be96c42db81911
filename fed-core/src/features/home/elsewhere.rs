//! The emergency numbers that a home's own numbers can clash with.

use super::Home;
use crate::call::pattern::Patterns;
use crate::features::class::{DEFAULT_EMERGENCY_NUMBERS, EMERGENCY_NUMBERS};
use crate::kv::StoreError;
use crate::map::MapView;

/// The numbers and patterns that count as emergency numbers beyond one home.
pub struct Elsewhere {
    /// Those of the setting.
    pub listed: Vec<String>,
    /// Those of each other home.
    homes: Vec<(String, Home)>,
}

impl Elsewhere {
    /// For the home with this name.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, home: &str) -> Result<Self, StoreError> {
        let setting = view.setting(EMERGENCY_NUMBERS)?;
        let listed = setting
            .as_ref()
            .map_or(DEFAULT_EMERGENCY_NUMBERS, |of| of.value.as_str());
        let others = view.records::<Home>()?.into_iter().filter(|(other, _)| other != home);
        Ok(Self {
            listed: Vec::from_iter(listed.split(',').map(|number| number.trim().to_owned())),
            homes: Vec::from_iter(others.map(|(name, record)| (name, record.value))),
        })
    }

    /// Where a number is an emergency number, and what ends that.
    #[must_use]
    pub fn clash(&self, number: &str) -> Option<(String, String)> {
        let has = |patterns: &[String]| Patterns::of(patterns).find(number).is_some();
        let mut homes = self.homes.iter().filter(|(_, home)| has(&home.emergency_routes));
        if !has(&self.listed) {
            let (name, _) = homes.next()?;
            let remedy = format!("run `fed-node adopt --no-emergency {number}` at {name}");
            return Some((format!("an emergency number at {name}"), remedy));
        }
        let others = self.listed.iter().filter(|listed| !has(std::slice::from_ref(listed)));
        let others = Some(Vec::from_iter(others.map(String::as_str)).join(",")).filter(|all| !all.is_empty());
        let others = others.unwrap_or("NUMBERS".to_owned());
        let at = String::from_iter(homes.map(|(name, _)| format!(" and at {name}")));
        let remedy = format!("run `fed-node setting set {EMERGENCY_NUMBERS} {others}`");
        Some((
            format!("an emergency number in the setting {EMERGENCY_NUMBERS}{at}"),
            remedy,
        ))
    }
}
