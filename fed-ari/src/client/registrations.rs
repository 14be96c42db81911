//! Outbound registrations. They are no [`ObjectType`](super::ObjectType), because that enum is exhaustive.

use reqwest::Method;
use serde_json::{Value, json};

use super::{
    AriClient, AriError, Fields,
    http::{Call, encode},
};

fn call(method: Method, id: &str) -> Call<'static> {
    let path = format!("asterisk/config/dynamic/res_pjsip/registration/{}", encode(id));
    Call::new(method, path, format!("PJSIP registration {id:?}"))
}

impl AriClient {
    /// Creates a registration. Asterisk ignores changes to an existing one.
    pub(crate) async fn put_registration(&self, id: &str, fields: &[(&str, String)]) -> Result<(), AriError> {
        let fields: Value = fields
            .iter()
            .map(|(name, value)| json!({ "attribute": name, "value": value }))
            .collect();
        self.perform(call(Method::PUT, id).body(json!({ "fields": fields })))
            .await
    }

    pub(crate) async fn get_registration(&self, id: &str) -> Result<Option<Fields>, AriError> {
        self.get_fields(call(Method::GET, id)).await
    }

    /// Unregisters and deletes it, if it exists.
    pub(crate) async fn delete_registration(&self, id: &str) -> Result<(), AriError> {
        match self.perform(call(Method::DELETE, id)).await {
            Err(error) if error.is_not_found() => Ok(()),
            result => result,
        }
    }
}
