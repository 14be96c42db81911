//! The service method that lists why records cannot work.

use fed_ari::services::local_time;
use fed_core::kinds;
use fed_proto::client as pb;

use crate::service::error::refused;
use crate::service::{ApiService, Caller, ServiceResult};

const MOST: usize = 1_000;

impl ApiService {
    pub(crate) async fn list_warnings(
        &self,
        caller: &Caller,
        request: pb::ListWarningsRequest,
    ) -> ServiceResult<pb::ListWarningsReply> {
        let run = async {
            let schemas = match request.kind.as_str() {
                "" => Vec::from_iter(
                    kinds::all()
                        .iter()
                        .filter(|schema| !schema.internal && caller.role.holds(schema.access.read)),
                ),
                kind => vec![self.readable(caller, kind, false)?],
            };
            let named = |schema: &kinds::Schema| {
                schema
                    .reference(&request.id)
                    .map(|record| record.id)
                    .map_err(|why| refused(&why))
            };
            let only = schemas
                .first()
                .filter(|_| !request.id.is_empty())
                .map(|schema| named(schema))
                .transpose()?;
            // With the key, so that secrets can be compared. No warning contains one.
            let reply = self.read_many(pb::Consistency::Linearizable as i32, true, |reader| {
                let mut warnings = Vec::new();
                for schema in &schemas {
                    let ids = match &only {
                        Some(id) => vec![id.clone()],
                        None => reader
                            .view
                            .record_bodies(schema, "", usize::MAX)?
                            .into_iter()
                            .map(|(id, _)| id)
                            .collect(),
                    };
                    for id in ids {
                        let texts = schema
                            .warnings(&reader.view, &id, local_time)?
                            .into_iter()
                            .take(MOST - warnings.len());
                        warnings.extend(texts.map(|text| pb::RecordWarning {
                            kind: schema.name.to_owned(),
                            id: id.clone(),
                            text,
                        }));
                    }
                }
                Ok(pb::ListWarningsReply { warnings })
            });
            reply.await
        };
        self.call(caller, "ListWarnings", run).await
    }
}
