//! Routing requests over Stasis: a call enters the application, its variables are set, and it returns to the dialplan.

use std::io;

use async_trait::async_trait;

use super::{
    Question, Router,
    channel::{AgiReply, Channel, marked, unmarked},
    legacy,
    routing::{self, Request},
};
use crate::{
    client::{self, AriClient, AriError},
    digest::random_hex,
};

/// Answers a call that entered the application with `Stasis(app,REQUEST)`. The call always returns to the dialplan,
/// which rings the phones registered here if no variable says otherwise.
///
/// # Errors
/// Any failed ARI request; [`AriError::NotFound`] if the caller has hung up.
pub async fn answer_stasis(
    client: &AriClient,
    router: &Router,
    channel: &client::Channel,
    args: &[String],
) -> Result<(), AriError> {
    let _request = std::sync::Arc::clone(&router.requests);
    router
        .services
        .get()
        .inspect(|services| services.overload.asked_through_stasis());
    let (name, mut over_ari) = (args.first().map_or("", String::as_str), OverAri(client, channel));
    let done = match (
        name.strip_prefix("call/").and_then(Request::named),
        Question::parse(name),
    ) {
        (Some(request), _) => routing::answer(router, request, &mut over_ari, || ()).await,
        (_, Some(question)) => {
            let arguments = [1, 2, 3].map(|index| args.get(index).map(String::as_str));
            let number = Some(channel.caller.number.as_str());
            let (ask, source) = legacy::request(router, question, &channel.name, number, arguments);
            legacy::answer(router, &mut over_ari, &ask, &source, router.look(ask.question).await).await
        }
        _ => Ok(()),
    };
    let back = client.continue_in_dialplan(&channel.id, None).await;
    done.err().and_then(|error| error.downcast().ok()).map_or(back, Err)
}

struct OverAri<'a>(&'a AriClient, &'a client::Channel);

#[async_trait]
impl Channel for OverAri<'_> {
    fn name(&self) -> &str {
        &self.1.name
    }

    fn unique_id(&self) -> &str {
        &self.1.id
    }

    async fn evaluate(&mut self, expressions: &[String]) -> io::Result<Vec<String>> {
        let marker = random_hex();
        let function = format!("EVAL({})", marked(expressions, &marker));
        let result = self
            .0
            .channel_variable(&self.1.id, &function)
            .await
            .map_err(io::Error::other)?;
        Ok(unmarked(&result.unwrap_or_default(), &marker))
    }

    async fn command(&mut self, _: &str, _: &[&str]) -> io::Result<AgiReply> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn set(&mut self, name: &str, value: &str) -> io::Result<()> {
        let value = value.replace(char::is_control, "");
        self.0
            .set_channel_variable(&self.1.id, name, &value)
            .await
            .map_err(io::Error::other)
    }
}
