//! Adding and locating users.

use md5::{Digest, Md5};

use crate::pb::change::What;
use crate::{Client, Error, Result, pb};

/// The SIP digest HA1, `MD5(name:realm:password)`, in lower-case hex. `name` is the device's id, unless it has an
/// authentication name.
#[must_use]
pub fn ha1(name: &str, realm: &str, password: &str) -> String {
    format!("{:x}", Md5::digest(format!("{name}:{realm}:{password}")))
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
        let realm = self.read(get("realm"), |node, request| async move {
            node.federation().get_setting(request).await
        });
        let realm = realm.await?.value;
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
