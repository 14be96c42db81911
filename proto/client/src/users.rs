//! Users, their devices, and settings.

use md5::{Digest, Md5};

use crate::error::found;
use crate::pb::change::What;
use crate::{Client, Error, Result, pb};

/// The SIP digest HA1, `MD5(name:realm:password)`, in lower-case hex. `name` is the device's id, unless it has an
/// authentication name.
#[must_use]
pub fn ha1(name: &str, realm: &str, password: &str) -> String {
    data_encoding::HEXLOWER.encode(&Md5::digest(format!("{name}:{realm}:{password}")))
}

fn get(id: &str) -> pb::GetRequest {
    pb::GetRequest {
        id: id.to_owned(),
        ..Default::default()
    }
}

impl Client {
    /// Adds a user and a device with the same id, and returns the revision. Only the password's digest is sent.
    ///
    /// # Errors
    /// As [`Client::write`]. An existing user or device is refused with `AlreadyExists`.
    pub async fn add_user(&self, user: pb::User, password: &str) -> Result<u64> {
        if password.is_empty() {
            return Err(Error::Invalid("the password is empty".to_owned()));
        }
        let realm = self.setting("realm").await?.unwrap_or_default();
        let device = Some(pb::Device {
            id: user.id.clone(),
            user: user.id.clone(),
            md5_ha1: ha1(&user.id, &realm, password),
            realm,
            ..Default::default()
        });
        let expect = Some(pb::Expect {
            what: Some(pb::expect::What::Absent(true)),
        });
        let user = What::PutUser(pb::PutUserRequest {
            user: Some(user),
            expect,
        });
        self.change(vec![user, What::PutDevice(pb::PutDeviceRequest { device, expect })])
            .await
    }

    /// The user with this id.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn user(&self, id: &str) -> Result<Option<pb::User>> {
        Ok(found(self.user_record(id).await)?.and_then(|record| record.user))
    }

    async fn user_record(&self, id: &str) -> Result<pb::UserRecord> {
        self.read(get(id), |node, request| async move {
            node.federation().get_user(request).await
        })
        .await
    }

    /// All users, ordered by id. They are read in pages, so not at one revision.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn users(&self) -> Result<Vec<pb::User>> {
        let (mut users, mut after) = (Vec::new(), String::new());
        loop {
            let request = pb::ListRequest {
                after,
                ..Default::default()
            };
            let page = self.read(request, |node, request| async move {
                node.federation().list_users(request).await
            });
            let page = page.await?;
            users.extend(page.users.into_iter().filter_map(|record| record.user));
            if page.next.is_empty() {
                return Ok(users);
            }
            after = page.next;
        }
    }

    /// Reads a user, lets `edit` change it, and writes it back. Returns the revision.
    ///
    /// # Errors
    /// As [`Client::write`]. It is refused with `NotFound`, or with `Aborted` after a concurrent change.
    pub async fn update_user(&self, id: &str, edit: impl FnOnce(&mut pb::User)) -> Result<u64> {
        let record = self.user_record(id).await?;
        let mut user = record.user.unwrap_or_default();
        edit(&mut user);
        if user.id != id {
            return Err(Error::Invalid("a user's id cannot be changed".to_owned()));
        }
        let what = Some(pb::expect::What::Revision(record.stamp.unwrap_or_default().modified));
        let put = pb::PutUserRequest {
            user: Some(user),
            expect: Some(pb::Expect { what }),
        };
        self.change(vec![What::PutUser(put)]).await
    }

    /// Deletes a user with its devices, and returns the revision.
    ///
    /// # Errors
    /// As [`Client::write`].
    pub async fn delete_user(&self, id: &str) -> Result<u64> {
        self.change(vec![What::DeleteUser(pb::DeleteRequest {
            id: id.to_owned(),
            expect: None,
        })])
        .await
    }

    /// The value of a setting, or its default. `None` if there is no such setting.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn setting(&self, key: &str) -> Result<Option<String>> {
        let reply = self.read(get(key), |node, request| async move {
            node.federation().get_setting(request).await
        });
        Ok(found(reply.await)?.map(|setting| setting.value))
    }

    /// Sets a setting, and returns the revision.
    ///
    /// # Errors
    /// As [`Client::write`].
    pub async fn set_setting(&self, key: &str, value: &str) -> Result<u64> {
        let (key, value) = (key.to_owned(), value.to_owned());
        self.change(vec![What::PutSetting(pb::PutSettingRequest {
            key,
            value,
            expect: None,
        })])
        .await
    }

    /// The members, the leader and the quorum, as one node sees them.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn status(&self) -> Result<pb::StatusReply> {
        self.read(pb::StatusRequest {}, |node, request| async move {
            node.federation().status(request).await
        })
        .await
    }

    /// The devices and bindings of a user, given the id of the user or a device, or a number.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn locate(&self, name: &str) -> Result<pb::WhereReply> {
        self.read(get(name), |node, request| async move {
            node.federation().r#where(request).await
        })
        .await
    }
}
