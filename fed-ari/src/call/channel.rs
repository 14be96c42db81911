//! The channel on which a request runs: over FastAGI or ARI, or a script in tests.

use std::io;

use async_trait::async_trait;

use super::variables::{Variables, at_once};

#[async_trait]
pub(super) trait Channel: Send + Sync {
    fn name(&self) -> &str;

    fn unique_id(&self) -> &str;

    /// Expands dialplan expressions in one round trip. Their values may hold any text.
    async fn evaluate(&mut self, expressions: &[String]) -> io::Result<Vec<String>>;

    /// Runs an AGI command. Fails once the caller has hung up.
    async fn command(&mut self, verb: &str, arguments: &[&str]) -> io::Result<AgiReply>;

    async fn set(&mut self, name: &str, value: &str) -> io::Result<()> {
        self.command("SET VARIABLE", &[name, value]).await.map(drop)
    }

    /// Sets variables in order, as the last thing that the request does.
    async fn finish(&mut self, variables: Variables) -> io::Result<()> {
        for (name, value) in at_once(variables) {
            self.set(&name, &value).await?;
        }
        Ok(())
    }
}

/// Reads variables and functions by name.
pub(super) async fn read<const N: usize>(channel: &mut dyn Channel, names: [&str; N]) -> io::Result<[String; N]> {
    let values = channel.evaluate(&names.map(|name| format!("${{{name}}}"))).await?;
    values
        .try_into()
        .map_err(|_| io::Error::other("Asterisk returned too few values"))
}

/// One expression for all, with a marker that no caller can guess around each value.
pub(super) fn marked(expressions: &[String], marker: &str) -> String {
    expressions
        .iter()
        .fold(marker.to_owned(), |all, expression| all + expression + marker)
}

/// The values in the result of [`marked`].
pub(super) fn unmarked(result: &str, marker: &str) -> Vec<String> {
    let mut values: Vec<String> = result.split(marker).skip(1).map(str::to_owned).collect();
    values.pop();
    values
}

/// Asterisk's reply to a command: `200 result=RESULT (DATA)`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgiReply {
    /// The result, such as the digits that were pressed.
    pub result: String,
    /// The text in parentheses, if any.
    pub data: String,
}

impl AgiReply {
    pub(super) fn parse(line: &str) -> Self {
        let rest = line.split_once("result=").map_or("", |(_, rest)| rest);
        let data = line.split_once('(').and_then(|(_, rest)| rest.rsplit_once(')'));
        Self {
            result: rest.split(' ').next().unwrap_or_default().to_owned(),
            data: data.map_or("", |(data, _)| data).to_owned(),
        }
    }
}

#[cfg(test)]
mod fuzz {
    #[test]
    fn a_damaged_reply_has_a_result_or_none() {
        let corpus = [b"200 result=1 (~a~b~)".to_vec()];
        crate::fuzzing::fuzz("AGI reply", &corpus, &["(", ")", "result=", "~"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let reply = super::AgiReply::parse(&text);
            !reply.result.is_empty() && super::unmarked(&reply.data, "~").len() == 2
        });
    }
}
