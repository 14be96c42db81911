//! The Stasis shell: a call enters the application, its variables are set, and it goes on in the dialplan.

use super::{Ask, Question, Router, Source, Told, Turn, at_once, devices, in_vain, told, variables::questions};
use crate::{
    client::{AriClient, AriError, Channel},
    render::device_of_channel,
};

/// Answers a call that entered the application with `Stasis(app,route|next|again|trunk|moved,NAME,RANG)`. Whatever happens, the call goes on in the
/// dialplan, which falls back to what is registered here when no variable says otherwise.
///
/// # Errors
/// What an ARI call met; [`AriError::NotFound`] where the caller hung up in between.
pub async fn answer_stasis(
    client: &AriClient,
    router: &Router,
    channel: &Channel,
    args: &[String],
) -> Result<(), AriError> {
    let done = match args {
        [word, name, rang @ ..] => match Question::parse(word) {
            Some((question, again)) => {
                let ask = Ask {
                    question,
                    dialled: name.clone(),
                    device: device_of_channel(&channel.name),
                    number: Some(channel.caller.number.clone()).filter(|number| !number.is_empty()),
                    rang: rang.first().map(|rang| Turn::read(rang)).unwrap_or_default(),
                    again,
                };
                tell(
                    client,
                    router,
                    channel,
                    ask,
                    &Source::read(&channel.name, rang.get(1), router.drivers()),
                )
                .await
            }
            None => Ok(()),
        },
        _ => Ok(()),
    };
    let back = client.continue_in_dialplan(&channel.id, None).await;
    done.and(back)
}

async fn tell(
    client: &AriClient,
    router: &Router,
    channel: &Channel,
    ask: Ask,
    source: &Source,
) -> Result<(), AriError> {
    let mut told = answer(client, router, channel, &ask, source).await?;
    if told.in_vain
        && let Some(next) = in_vain(&ask)
    {
        told = answer(client, router, channel, &next, source).await?;
    }
    for (name, value) in router.ticket_variables(&ask).into_iter().chain(at_once(told.set)) {
        client.set_channel_variable(&channel.id, &name, &value).await?;
    }
    Ok(())
}

async fn answer(
    client: &AriClient,
    router: &Router,
    channel: &Channel,
    ask: &Ask,
    source: &Source,
) -> Result<Told, AriError> {
    let decision = router.ask_from(ask, source).await;
    let devices = devices(&decision);
    let mut registered = String::new();
    for question in questions(&devices) {
        // EVAL evaluates what a plain variable name cannot hold.
        let expression = format!("EVAL({question})");
        registered.extend(client.channel_variable(&channel.id, &expression).await?);
    }
    Ok(told(&decision, &devices, &registered))
}
