//! What belongs to the case that is using a lab: names, numbers, a scratch folder and the end of each log.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::Lab;

/// Numbers are 2001 to 2899, so that service classes can allow `2XXX` and cases can dial 2999 as unknown.
const FIRST_NUMBER: u32 = 2_001;
const NUMBERS: u32 = 899;
/// More numbers than any one case uses.
const RESERVE: u32 = 150;

#[derive(Debug, Default)]
pub(super) struct Scope {
    cases: u32,
    names: u32,
    numbers: u32,
    places: u32,
    owned: Vec<String>,
}

impl Lab {
    /// Starts a case: it owns nothing, has an empty scratch folder, and sees only later log lines.
    ///
    /// # Errors
    /// If the folder cannot be created.
    pub fn begin_case(&mut self) -> Result<()> {
        let scope = self.scope.get_mut();
        scope.cases += 1;
        scope.owned.clear();
        self.scratch = self.root.join(format!("case-{}", scope.cases));
        for host in self.hosts.iter_mut().chain(&mut self.controls) {
            host.asterisk.skip_log();
            host.node.iter_mut().for_each(super::FedNode::skip_log);
        }
        Ok(fs::create_dir(&self.scratch)?)
    }

    /// A folder for the files of the current case.
    pub fn folder(&self) -> &Path {
        &self.scratch
    }

    /// Declares that the current case may change the records, settings and files whose names begin with one of
    /// these words, or contain one of these numbers. The runner undoes that, and fails the case for any other change.
    pub fn own(&self, names: &str) {
        let names = names.split_whitespace().map(str::to_owned);
        self.scope.lock().owned.extend(names);
    }

    /// The names that the current case owns.
    pub fn owned(&self) -> Vec<String> {
        self.scope.lock().owned.clone()
    }

    /// A name that this lab has not used before. The current case owns it.
    pub fn name(&self, stem: &str) -> String {
        let mut scope = self.scope.lock();
        scope.names += 1;
        let name = format!("{stem}{}", scope.names);
        scope.owned.push(name.clone());
        name
    }

    /// A number that this lab has not used before. The current case owns it.
    pub fn number(&self) -> String {
        let mut scope = self.scope.lock();
        assert!(scope.numbers < NUMBERS, "a case used more than {RESERVE} numbers");
        let number = (FIRST_NUMBER + scope.numbers).to_string();
        scope.numbers += 1;
        scope.owned.push(number.clone());
        number
    }

    /// Whether enough unused numbers remain for another case. Call records outlive a case, so none is used twice.
    pub fn has_numbers_left(&self) -> bool {
        self.scope.lock().numbers + RESERVE <= NUMBERS
    }

    /// The last octet of an address for [`Lab::extra_place`], from 100 to 199 in turn.
    pub fn free_octet(&self) -> u8 {
        let mut scope = self.scope.lock();
        scope.places += 1;
        100 + (scope.places % 100) as u8
    }
}
