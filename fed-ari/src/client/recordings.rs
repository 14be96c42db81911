//! Files in Asterisk's `recording` folder. A name is the path within that folder, without the extension.

use bytes::Bytes;
use reqwest::Method;
use serde::Deserialize;

use super::http::{Call, encode};
use super::{AriClient, AriError};

impl AriClient {
    /// The names of all stored recordings, including those that are still being written.
    ///
    /// # Errors
    /// If Asterisk cannot be asked. A folder that it cannot read counts as empty.
    pub async fn recordings(&self) -> Result<Vec<String>, AriError> {
        Ok(self.list_recordings().await?.unwrap_or_default())
    }

    /// `None` if the folder does not exist yet, or Asterisk cannot read all of it.
    pub(crate) async fn list_recordings(&self) -> Result<Option<Vec<String>>, AriError> {
        #[derive(Deserialize)]
        struct Stored {
            name: String,
        }
        let call = Call::new(Method::GET, "recordings/stored".to_owned(), "the list of recordings");
        match self.fetch::<Vec<Stored>>(call).await {
            Err(AriError::Refused { status: 500, .. }) => Ok(None),
            listed => Ok(Some(listed?.into_iter().map(|stored| stored.name).collect())),
        }
    }

    /// The content of a recording.
    ///
    /// # Errors
    /// If it does not exist, or Asterisk cannot be asked.
    pub async fn recording(&self, name: &str) -> Result<Bytes, AriError> {
        let path = format!("recordings/stored/{}/file", encode(name));
        self.send(Call::new(Method::GET, path, format!("recording {name}")))
            .await
    }

    /// Appends a recording to a file.
    pub(crate) async fn copy_recording(
        &self,
        name: &str,
        file: &mut tokio::fs::File,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let path = format!("recordings/stored/{}/file", encode(name));
        self.download(Call::new(Method::GET, path, format!("recording {name}")), file)
            .await
    }

    /// Deletes a recording.
    ///
    /// # Errors
    /// If it does not exist, or Asterisk cannot delete it.
    pub async fn delete_recording(&self, name: &str) -> Result<(), AriError> {
        let path = format!("recordings/stored/{}", encode(name));
        self.perform(Call::new(Method::DELETE, path, format!("recording {name}")))
            .await
    }
}
