//! Asks the running Asterisk which profile options it accepts and how it reads them back.
//!
//! Asterisk refuses a whole PUT without naming the bad attribute, so the options are tried on a scratch object. No
//! version table is needed, and no device is touched before its fields are known to be accepted.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::Mutex;

use crate::{
    client::{AriClient, AriError, Fields, ObjectType, patiently},
    plan::payload::Probed,
    render::{Object, PROBE, annotation::Field},
};

/// How long a result is reused. It can change: a certificate file may appear, or a module be loaded.
const MAX_AGE: Duration = Duration::from_secs(60);

/// Attributes that identify a device. They are left out, so that devices with the same profile share one probe.
const PER_DEVICE: [&str; 6] = ["aors", "auth", "callerid", "contact", "contact_user", "mailboxes"];

/// No request can use the scratch endpoint: no identify matches it, and its auth does not exist.
const UNREACHABLE: [(&str, &str); 2] = [("identify_by", "ip"), ("auth", PROBE)];

/// Recent results.
#[derive(Default)]
pub(crate) struct Probes(Mutex<HashMap<Probe, (Instant, Arc<Probed>)>>);

#[derive(PartialEq, Eq, Hash)]
struct Probe {
    kind: ObjectType,
    base: Vec<Field>,
    options: Vec<Field>,
}

impl Probes {
    /// Probes the object's options.
    ///
    /// # Errors
    /// If Asterisk does not answer, or rejects the object even without options.
    pub(crate) async fn of(&self, client: &AriClient, object: &Object) -> Result<Arc<Probed>, AriError> {
        let (base, options) = object.base_and_options();
        let probe = Probe {
            kind: object.kind,
            base: base
                .iter()
                .filter(|(name, _)| !PER_DEVICE.contains(name))
                .cloned()
                .collect(),
            options: options.to_vec(),
        };
        let mut results = self.0.lock().await;
        results.retain(|_, (at, _)| at.elapsed() < MAX_AGE);
        if let Some((_, probed)) = results.get(&probe) {
            return Ok(Arc::clone(probed));
        }
        let _scratch = client.reserve_scratch().await;
        let probed = probe.run(client).await;
        patiently(|| client.delete_object(probe.kind, PROBE)).await?;
        let probed = Arc::new(probed?);
        results.insert(probe, (Instant::now(), Arc::clone(&probed)));
        Ok(probed)
    }
}

impl Probe {
    async fn run(&self, client: &AriClient) -> Result<Probed, AriError> {
        match self.without(client, BTreeSet::new()).await {
            Err(error) if error.concerns_one_object() => {}
            result => return result,
        }
        let all = self.options.iter().map(|(name, _)| *name).collect();
        let mut best = self.without(client, all).await?;
        // Some options are valid only as a pair (`rtp_port_end`, `rtp_port_start`), or once another one is set.
        for size in [1, 2, 1] {
            let candidates = Vec::from_iter(best.rejected.clone());
            for group in candidates.windows(size) {
                let mut rejected = best.rejected.clone();
                rejected.retain(|name| !group.contains(name));
                match self.without(client, rejected).await {
                    Err(error) if error.concerns_one_object() => {}
                    result => best = result?,
                }
            }
        }
        Ok(best)
    }

    async fn without(&self, client: &AriClient, rejected: BTreeSet<&'static str>) -> Result<Probed, AriError> {
        let mut fields = self.base.clone();
        fields.extend(
            self.options
                .iter()
                .filter(|(name, _)| !rejected.contains(name))
                .cloned(),
        );
        if self.kind == ObjectType::Endpoint {
            fields.extend(UNREACHABLE.map(|(name, value)| (name, value.to_owned())));
        }
        let mut read_back: Fields = patiently(|| async {
            client.delete_object(self.kind, PROBE).await?;
            client.put_object(self.kind, PROBE, &fields).await
        })
        .await?;
        // These must not be mistaken for defaults.
        read_back
            .0
            .retain(|(name, _)| UNREACHABLE.iter().all(|(own, _)| own != name));
        Ok(Probed { rejected, read_back })
    }
}
