//! Service methods for tokens.

use fed_core::ids::{Revision, TokenId};
use fed_core::map::MapView;
use fed_proto::client as pb;

use super::{join_tokens, tokens};
use crate::service::error::damaged;
use crate::service::records::lookup::{after, page};
use crate::service::{ApiService, Caller, ServiceResult};

impl ApiService {
    pub(crate) async fn create_token(
        &self,
        caller: &Caller,
        request: pb::CreateTokenRequest,
    ) -> ServiceResult<pb::CreateTokenReply> {
        let run = async {
            let (text, token, command) = tokens::create(request)?;
            let written = self.propose(caller, command).await?;
            let reply = tokens::created(&text, token, Revision(written.revision));
            Ok(reply)
        };
        self.call(caller, "CreateToken", run).await
    }

    pub(crate) async fn create_join_token(
        &self,
        caller: &Caller,
        request: pb::CreateJoinTokenRequest,
    ) -> ServiceResult<pb::CreateJoinTokenReply> {
        let run = async {
            let (text, token, command) = join_tokens::create(&self.0, &request).await?;
            let revision = self.propose(caller, command).await?.revision;
            Ok(pb::CreateJoinTokenReply {
                text: text.reveal(),
                expires_at_unix: token.expires_at_unix,
                revision,
            })
        };
        self.call(caller, "CreateJoinToken", run).await
    }

    pub(crate) async fn list_tokens(
        &self,
        caller: &Caller,
        request: pb::ListRequest,
    ) -> ServiceResult<pb::ListTokensReply> {
        let run = async {
            let after: Option<TokenId> = after("token", &request.after)?;
            let limit = page(request.limit);
            let (snapshot, freshness) = self.snapshot(request.consistency).await?;
            let found = MapView::new(&snapshot).tokens(after.as_ref(), limit);
            let found = found.map_err(|error| damaged(&error))?;
            let last = found.last().filter(|_| found.len() == limit);
            let next = last.map(|last| last.value.id.to_string()).unwrap_or_default();
            let tokens = found.into_iter().map(|record| tokens::shown(record.value)).collect();
            let freshness = Some(freshness);
            Ok(pb::ListTokensReply {
                tokens,
                next,
                freshness,
            })
        };
        self.call(caller, "ListTokens", run).await
    }

    pub(crate) async fn revoke_token(&self, caller: &Caller, request: pb::GetRequest) -> ServiceResult<pb::WriteReply> {
        let run = async { self.propose(caller, tokens::revoke(&request)?).await };
        self.call(caller, "RevokeToken", run).await
    }
}
