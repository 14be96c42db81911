//! Calls that fed-node starts.

use std::time::Duration;

use reqwest::Method;

use super::{AriClient, AriError, Channel, ObjectType, http::Call};

impl AriClient {
    /// Rings a PJSIP endpoint and, when it answers, dials `number` with the endpoint's own context and caller ID.
    /// Returns the ringing channel, or `None` if there is no such endpoint.
    ///
    /// # Errors
    /// As every call.
    pub async fn originate(&self, endpoint: &str, number: &str, timeout_s: u32) -> Result<Option<Channel>, AriError> {
        let Some(fields) = self.get_object(ObjectType::Endpoint, endpoint).await? else {
            return Ok(None);
        };
        let (dial, timeout) = (format!("PJSIP/{endpoint}"), timeout_s.to_string());
        // The ringing phone shows the number that it is about to call, and the call record has it as dialled.
        let variables = serde_json::json!({
            "CONNECTEDLINE(num,i)": number,
            "CONNECTEDLINE(name,i)": number,
            "CALLERID(dnid)": number,
        });
        let call = Call::new(Method::POST, "channels".to_owned(), format!("a call from {endpoint}"))
            .query("endpoint", &dial)
            .query("context", fields.get("context").unwrap_or_default())
            .query("extension", number)
            .query("priority", "1")
            .query("callerId", fields.get("callerid").unwrap_or_default())
            .query("timeout", &timeout)
            .body(serde_json::json!({ "variables": variables }));
        self.fetch(call).await.map(Some)
    }

    /// Dials `dial`, and continues at `context,s,1` when it answers.
    pub(crate) async fn originate_into(
        &self,
        target: [&str; 3],
        variables: serde_json::Value,
    ) -> Result<Channel, AriError> {
        // Without a format, the next leg is offered its endpoint's first codec, and Asterisk transcodes.
        self.fetch(origination(target, variables).query("formats", "ulaw"))
            .await
    }

    /// Dials a test call in a codec, and runs the service `FED_SERVICE` when it answers in time.
    pub(crate) async fn originate_test(
        &self,
        dial: &str,
        codec: Option<&str>,
        within: Duration,
        variables: serde_json::Value,
    ) -> Result<Channel, AriError> {
        let seconds = within.as_secs().to_string();
        // A dial string can hold a capability, which no error may show.
        let call = Call::new(Method::POST, "channels".to_owned(), "a test call")
            .query("endpoint", dial)
            .query("context", "fed-service")
            .query("extension", "s")
            .query("priority", "1")
            .query("formats", codec.unwrap_or("slin"))
            .query("timeout", &seconds)
            .body(serde_json::json!({ "variables": variables }));
        self.fetch(call).await
    }

    /// Dials a phone in a codec with this unique id, and continues at `context,s,1` if it answers in time.
    pub(crate) async fn originate_resumed(
        &self,
        [dial, context, id, codec]: [&str; 4],
        within: Duration,
        variables: serde_json::Value,
    ) -> Result<Channel, AriError> {
        let seconds = within.as_secs().to_string();
        let call = Call::new(Method::POST, "channels".to_owned(), "a resumed call")
            .query("endpoint", dial)
            .query("context", context)
            .query("extension", "s")
            .query("priority", "1")
            .query("channelId", id)
            .query("formats", codec)
            .query("timeout", &seconds)
            .body(serde_json::json!({ "variables": variables }));
        self.fetch(call).await
    }

    /// [`Self::originate_into`] as part of the call of the channel `originator`.
    pub(crate) async fn originate_for(
        &self,
        originator: &str,
        target: [&str; 3],
        variables: serde_json::Value,
    ) -> Result<Channel, AriError> {
        self.fetch(origination(target, variables).query("originator", originator))
            .await
    }
}

fn origination([dial, context, caller_id]: [&str; 3], variables: serde_json::Value) -> Call<'_> {
    Call::new(Method::POST, "channels".to_owned(), format!("a call to {dial}"))
        .query("endpoint", dial)
        .query("context", context)
        .query("extension", "s")
        .query("priority", "1")
        .query("callerId", caller_id)
        .query("timeout", "-1")
        .body(serde_json::json!({ "variables": variables }))
}
