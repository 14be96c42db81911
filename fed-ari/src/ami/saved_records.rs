//! Asterisk does not repeat missed events, so it also saves each call record in AstDB until fed-node has stored it.

use percent_encoding::percent_decode_str;

use super::{Action, Ami, AmiError, Packet};

const FAMILY: &str = "fed-cdr";
/// The records form a ring of batches, so they stay bounded without fed-node. A batch fits into an AMI response.
const BATCHES: usize = 100;
const BATCH: usize = 500;

/// The headers of a `Cdr` event with their CDR variables, in the frozen order of a saved record. Numbers come first.
const FIELDS: [(&str, &str); 18] = [
    ("FedStart", "start,u"),
    ("FedAnswer", "answer,u"),
    ("FedEnd", "end,u"),
    ("Duration", "duration"),
    ("BillableSeconds", "billsec"),
    ("Disposition", "disposition"),
    ("Source", "src"),
    ("CallerID", "clid"),
    ("FedDialled", "dnid"),
    ("DestinationContext", "dcontext"),
    ("Destination", "dst"),
    ("LastApplication", "lastapp"),
    ("Channel", "channel"),
    ("DestinationChannel", "dstchannel"),
    ("UniqueID", "uniqueid"),
    ("FedLinkedId", "linkedid"),
    ("AccountCode", "accountcode"),
    ("UserField", "userfield"),
];
const NUMBERS: usize = 5;

/// A line for `[mappings]` in `cdr_manager.conf`. Asterisk expands the header's name for each record.
pub(crate) fn mapping() -> String {
    let values = FIELDS
        .iter()
        .enumerate()
        .map(|(index, (_, variable))| match index < NUMBERS {
            true => format!("${{CDR({variable})}}&"),
            false => format!("${{URIENCODE(${{CDR({variable})}})}}&"),
        });
    let key = format!("$[FLOOR(${{CDR(sequence)}} / {BATCH}) % {BATCHES}]/$[${{CDR(sequence)}} % {BATCH}]");
    format!(
        "sequence=FedSaved${{EXISTS(${{SET(DB({FAMILY}/{key})={})}})}}\n",
        String::from_iter(values)
    )
}

/// The `Cdr` event of a saved record. A truncated record lacks headers.
fn parse(saved: &str) -> Packet {
    let values = saved.split_inclusive('&').filter_map(|value| value.strip_suffix('&'));
    let decoded = values.map(|value| {
        percent_decode_str(value)
            .decode_utf8_lossy()
            .replace(char::is_control, " ")
    });
    Packet(
        FIELDS
            .iter()
            .map(|(header, _)| (*header).to_owned())
            .zip(decoded)
            .collect(),
    )
}

impl Ami {
    /// Passes the saved call records to `store` in batches, as `Cdr` events, and deletes each batch that it accepts.
    ///
    /// # Errors
    /// See [`AmiError`].
    pub async fn collect_call_records<F: Future<Output = bool>>(
        &self,
        store: impl Fn(Vec<Packet>) -> F,
    ) -> Result<(), AmiError> {
        let batches = self.variable("", &format!("DB_KEYS({FAMILY})")).await?;
        for batch in Vec::from_iter(batches.split(',').filter_map(|batch| batch.parse::<usize>().ok())) {
            let family = format!("{FAMILY}/{batch}");
            let saved = self.database(&family).await?;
            if !store(saved.values().map(|saved| parse(saved)).collect()).await {
                break;
            }
            for key in saved.keys() {
                self.send(Action::new("DBDel").with("Family", &family).with("Key", key))
                    .await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(44), failure_persistence: None, ..Default::default() })]

        #[test]
        fn any_text_stays_in_its_field(texts in proptest::collection::vec("(?s).{0,12}", FIELDS.len()), junk in ".*") {
            let saved = String::from_iter(texts.iter().map(|text| format!("{}&", utf8_percent_encode(text, NON_ALPHANUMERIC))));
            let event = parse(&saved);
            for ((header, _), text) in FIELDS.iter().zip(&texts) {
                prop_assert_eq!(event.get(header), text.replace(char::is_control, " "));
            }
            prop_assert_eq!(parse(&saved[..saved.len() - 1]).headers().count(), FIELDS.len() - 1);
            prop_assert!(parse(&junk).headers().count() <= FIELDS.len());
        }
    }
}
