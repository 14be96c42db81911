//! Records of any kind, such as groups and queues, as the program's own serde types.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::found;
use crate::pb::record_write::What;
use crate::{Client, Error, Result, pb};

fn decode<T: DeserializeOwned>(record: &pb::Record) -> Result<T> {
    serde_json::from_str(&record.body)
        .map_err(|why| Error::Invalid(format!("{} {} does not fit the type: {why}", record.kind, record.id)))
}

impl Client {
    /// A record's fields. Secrets read `***`, which keeps them when written back.
    ///
    /// # Errors
    /// As [`Client::read`]; [`Error::Invalid`] if the fields do not fit `T`.
    pub async fn record<T: DeserializeOwned>(&self, kind: &str, id: &str) -> Result<Option<T>> {
        let request = pb::GetRecordRequest {
            kind: kind.to_owned(),
            id: id.to_owned(),
            ..Default::default()
        };
        let reply = self.read(request, |node, request| async move {
            node.records().get_record(request).await
        });
        found(reply.await)?.as_ref().map(decode).transpose()
    }

    /// All records of a kind with their ids, in order. They are read in pages, so not at one revision.
    ///
    /// # Errors
    /// As [`Client::record`].
    pub async fn records<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<(String, T)>> {
        let (mut records, mut after) = (Vec::new(), String::new());
        loop {
            let request = pb::ListRecordsRequest {
                kind: kind.to_owned(),
                after,
                ..Default::default()
            };
            let page = self.read(request, |node, request| async move {
                node.records().list_records(request).await
            });
            let page = page.await?;
            for record in &page.records {
                records.push((record.id.clone(), decode(record)?));
            }
            if page.next.is_empty() {
                return Ok(records);
            }
            after = page.next;
        }
    }

    /// Creates or replaces a record, and returns the revision. Fields that `T` lacks get their defaults.
    ///
    /// # Errors
    /// As [`Client::write`].
    pub async fn put_record<T: Serialize>(&self, kind: &str, id: &str, fields: &T) -> Result<u64> {
        let body = serde_json::to_string(fields).map_err(|why| Error::Invalid(why.to_string()))?;
        let put = pb::PutRecordRequest {
            kind: kind.to_owned(),
            id: id.to_owned(),
            body,
            expect: None,
        };
        self.write(vec![What::Put(put)]).await
    }

    /// Deletes a record, and returns the revision.
    ///
    /// # Errors
    /// As [`Client::write`].
    pub async fn delete_record(&self, kind: &str, id: &str) -> Result<u64> {
        let delete = pb::DeleteRecordRequest {
            kind: kind.to_owned(),
            id: id.to_owned(),
            expect: None,
        };
        self.write(vec![What::Delete(delete)]).await
    }
}
