//! Parses a JSON body only after a pass that builds nothing has found it within the [`Quota`].

use std::fmt;

use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Deserializer, Map, Value};

use crate::server::quota::{Excess, Quota};

/// 64 for each change of a full batch. Less than on gRPC, because each value is built twice more.
const MAX_VALUES: usize = 1 << 18;

/// With `has_file`, a string may be as long as the body.
pub(super) fn parse(body: &[u8], has_file: bool) -> Result<Map<String, Value>, String> {
    let malformed = |why| format!("the body must be a JSON object: {why}");
    let mut scan = Scan {
        quota: Quota::new(MAX_VALUES),
        has_file,
        depth: 0,
        excess: None,
    };
    let scanned = scan.deserialize(&mut Deserializer::from_slice(body));
    scanned.map_err(|why| scan.excess.map_or_else(|| malformed(why), |excess| excess.to_string()))?;
    serde_json::from_slice(body).map_err(malformed)
}

struct Scan {
    quota: Quota,
    has_file: bool,
    depth: usize,
    /// Why the scan stopped, unless it was a syntax error.
    excess: Option<Excess>,
}

impl Scan {
    fn require<E: Error>(&mut self, check: impl FnOnce(&mut Quota) -> Result<(), Excess>) -> Result<(), E> {
        check(&mut self.quota).map_err(|excess| E::custom(self.excess.insert(excess)))
    }
}

impl<'de> DeserializeSeed<'de> for &mut Scan {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let depth = self.depth;
        self.require::<D::Error>(|quota| quota.value(depth))?;
        self.depth = depth + 1;
        deserializer.deserialize_any(&mut *self)?;
        self.depth = depth;
        Ok(())
    }
}

/// A key of an object, which does not count as a value.
struct Key<'a>(&'a mut Scan);

impl<'de> DeserializeSeed<'de> for Key<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_str(self.0)
    }
}

impl<'de> Visitor<'de> for &mut Scan {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        if self.has_file {
            return Ok(());
        }
        self.require(|_| Quota::string(text.len()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        self.require::<A::Error>(Quota::object)?;
        while entries.next_key_seed(Key(&mut *self))?.is_some() {
            entries.next_value_seed(&mut *self)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod fuzz {
    use super::*;
    use crate::fuzzing::fuzz;

    #[test]
    fn a_small_body_is_parsed_as_without_the_scan() {
        let corpus = [br#"{"a": [1, -2, 3.5, null, true, "\u00e9\"", {"b": {}}], "": []}"#.to_vec()];
        fuzz("JSON scan", &corpus, &["[", "]", "{}", "\\", "1e999"], |bytes| {
            let bounded = parse(bytes, false);
            let plain = serde_json::from_slice::<Map<String, Value>>(bytes).ok();
            if bounded != Err(Excess::Depth.to_string()) {
                assert_eq!(bounded.as_ref().ok(), plain.as_ref());
            }
            bounded.is_ok()
        });
    }
}
