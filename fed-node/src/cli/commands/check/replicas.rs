//! `check replicas`: whether all nodes hold the same.

use fed_node_admin::client::Client;
use fed_node_admin::client::replicas::{Compared, Verdict, compare};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;

use crate::cli::args::Output;
use crate::cli::output::{Show, print, table};

/// Looks until all nodes have been seen at one revision.
const TRIES: usize = 5;

pub(super) async fn replicas(client: &Client, output: Output) -> Outcome {
    let mut compared = None;
    for _ in 0..TRIES {
        let reply = client.operations.clone().replicas(pb::ReplicasRequest {}).await;
        let now = compare(&reply.map_err(Failure::of_read)?.into_inner().replicas);
        let whole = now.is_whole();
        compared = Some(now);
        if whole {
            break;
        }
    }
    let compared = compared.ok_or_else(|| Failure::failed("nothing was compared"))?;
    print(output, &compared)?;
    compared.outcome()
}

impl Show for Compared {
    const STATES: bool = true;

    fn text(&self) -> String {
        let at = match self.revision {
            Some(revision) => format!("compared at revision {revision}"),
            None => "no two nodes were at the same revision".to_owned(),
        };
        let rows = self.nodes.iter().map(|node| {
            let verdict = match &node.verdict {
                Verdict::Same => "same".to_owned(),
                Verdict::Differs => "DIFFERS from the majority".to_owned(),
                Verdict::Disputed => "DIFFERS, and no version has a majority".to_owned(),
                Verdict::Damaged => "DAMAGED: its rows do not match its stored hash".to_owned(),
                Verdict::Skipped(why) => format!("not compared: {why}"),
            };
            [
                node.node.to_string(),
                node.node_name.clone(),
                node.hash.clone(),
                verdict,
            ]
        });
        format!("{at}\n{}", table(["ID", "NODE", "HASH", "VERDICT"], rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::texts::are_committed;

    fn replica(node: u64, kept: &[(u64, &str)]) -> pb::Replica {
        let at = |(revision, hash): &(u64, &str)| pb::HashAt {
            revision: *revision,
            index: *revision + 10,
            hash: (*hash).to_owned(),
        };
        pb::Replica {
            node,
            node_name: format!("n{node}"),
            kept: kept.iter().map(at).collect(),
            rows: kept.first().map(at),
            kept_with_rows: kept.first().map(|(_, hash)| (*hash).to_owned()).unwrap_or_default(),
            ..pb::Replica::default()
        }
    }

    #[test]
    fn the_tables_are_the_committed_ones() {
        let mut all = [1, 2, 3, 4, 5].map(|node| replica(node, &[(7, if node == 2 { "b" } else { "a" })]));
        all[2].rows.as_mut().unwrap().hash = "c".to_owned();
        all[3].why = "it cannot be reached".to_owned();
        let disputed = [replica(1, &[(7, "a")]), replica(2, &[(7, "b")])];
        let tables = [
            ("one differs", compare(&all).text()),
            ("two differ", compare(&disputed).text()),
        ];
        are_committed("check-replicas", &tables);
    }
}
