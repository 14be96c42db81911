//! The national and the international forms of a public number, as the setting [`NATIONAL_PREFIX`] relates them.

use crate::kv::StoreError;
use crate::map::MapView;

/// The setting `+CODE=PREFIX` with the country's calling code, and what replaces it in a national number: `+49=0`, or
/// `+1=` where nothing does.
pub const NATIONAL_PREFIX: &str = "national_prefix";

/// Shorter numbers are extensions or service numbers, which have one form.
const SHORTEST: usize = 7;
/// The longest national number of a country without a prefix.
const LONGEST_BARE: usize = 10;

/// One way to write a number.
pub(crate) struct Form {
    pub(crate) number: String,
    /// For a derived form without `+`, the digits that a pattern must spell out: `00.` must not match every domestic
    /// number.
    least: Option<usize>,
}

impl Form {
    /// The form in which a number has arrived.
    pub(crate) fn given(number: &str) -> Self {
        Self {
            number: number.to_owned(),
            least: None,
        }
    }

    /// Whether a pattern that matches the digits is meant for this form. `+1.` is no pattern of national numbers.
    pub(crate) fn suits(&self, pattern: &str) -> bool {
        let pattern = pattern.trim_start_matches('_');
        let spelt = || pattern.bytes().take_while(u8::is_ascii_digit).count();
        self.least
            .is_none_or(|least| !pattern.starts_with('+') && spelt() >= least)
    }
}

/// The other forms of a number; none without the setting.
pub(crate) fn other_forms(view: &MapView<'_>, number: &str) -> Result<Vec<Form>, StoreError> {
    if number.len() < SHORTEST {
        return Ok(Vec::new());
    }
    let rule = view.setting(NATIONAL_PREFIX)?;
    Ok(rule
        .and_then(|rule| forms(rule.value.as_str(), number))
        .unwrap_or_default())
}

pub(super) fn check(rule: &str) -> Result<(), &'static str> {
    match rule.is_empty() || parse(rule).is_some() {
        true => Ok(()),
        false => Err("write the country code and what replaces it in a national number, such as +49=0 or +1="),
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|c| c.is_ascii_digit())
}

/// The country code and the national prefix.
fn parse(rule: &str) -> Option<(&str, &str)> {
    let (code, prefix) = rule.strip_prefix('+')?.split_once('=')?;
    let is_code = (1..=3).contains(&code.len()) && !code.starts_with('0') && is_digits(code);
    (is_code && prefix.len() <= 2 && prefix != "00" && is_digits(prefix)).then_some((code, prefix))
}

fn forms(rule: &str, number: &str) -> Option<Vec<Form>> {
    let (code, prefix) = parse(rule)?;
    let exit = if code == "1" { "011" } else { "00" };
    let international = match number.strip_prefix('+').or_else(|| number.strip_prefix(exit)) {
        Some(digits) => digits.to_owned(),
        None if number.starts_with(code) && number.len() >= code.len() + 8 => number.to_owned(),
        None if prefix.is_empty() && number.len() > LONGEST_BARE => return None,
        None => format!("{code}{}", number.strip_prefix(prefix)?),
    };
    if !is_digits(&international) {
        return None;
    }
    let national = international
        .strip_prefix(code)
        .map(|rest| (format!("{prefix}{rest}"), Some(0)));
    let least = national.as_ref().map_or(0, |_| exit.len() + code.len());
    let all = [
        (format!("+{international}"), None),
        (format!("{exit}{international}"), Some(least)),
    ];
    let others = all.into_iter().chain(national).filter(|(other, _)| other != number);
    Some(others.map(|(number, least)| Form { number, least }).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn others(rule: &str, number: &str) -> Vec<String> {
        let all = forms(rule, number).unwrap_or_default();
        all.into_iter().map(|form| form.number).collect()
    }

    #[test]
    fn a_number_has_the_forms_of_its_country() {
        for (rule, number, expected) in [
            ("+49=0", "030123456", "+4930123456 004930123456"),
            ("+49=0", "4930123456", "+4930123456 004930123456 030123456"),
            ("+49=0", "+33123456789", "0033123456789"),
            ("+49=0", "1234567", ""),
            ("+1=", "2025550100", "+12025550100 01112025550100"),
            ("+1=", "12025550100", "+12025550100 01112025550100 2025550100"),
            ("+1=", "442079460112", ""),
            ("+45=", "45123456", "+4545123456 004545123456"),
            ("+45=", "anonymous", ""),
            ("", "030123456", ""),
        ] {
            assert_eq!(others(rule, number).join(" "), expected, "{rule} {number}");
        }
    }

    mod fuzz {
        use super::*;

        proptest! {
            #![proptest_config(ProptestConfig {
                rng_seed: proptest::test_runner::RngSeed::Fixed(22),
                ..ProptestConfig::default()
            })]

            #[test]
            fn each_form_leads_to_all_others(rule in "\\+[2-9][0-9]{0,2}=0", rest in "[1-9][0-9]{6,9}") {
                let first = format!("0{rest}");
                let mut all = others(&rule, &first);
                all.push(first);
                for number in &all {
                    let found = others(&rule, number);
                    prop_assert!(found.len() == 2 && found.iter().all(|other| all.contains(other)));
                }
            }

            #[test]
            fn any_rule_and_number_are_read_or_refused(rule in "[+=0-9é]{0,7}", number in "[+0149é]{0,14}") {
                prop_assert!(check(&rule).is_ok() || others(&rule, &number).is_empty());
            }
        }
    }
}
