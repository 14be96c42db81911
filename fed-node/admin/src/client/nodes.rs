//! Nodes as people name them: by name or by id.

use fed_proto::client as pb;

/// The id of the node meant; one whose name is another's id is meant by the id.
///
/// # Errors
/// When there is none, with the nearest and all there are.
pub fn id_of_node(nodes: &[pb::Node], text: &str) -> Result<u64, String> {
    let by_id = |id: u64| nodes.iter().find(|node| node.id == id);
    let found = text.parse().ok().and_then(by_id);
    let found = found.or_else(|| nodes.iter().find(|node| node.name == text));
    found.map(|node| node.id).ok_or_else(|| no_such_node(nodes, text))
}

/// What leads [`id_of_node`] to this node: its name, or the id where there is no name that does.
pub fn name_of_node(nodes: &[pb::Node], id: u64) -> String {
    let named = nodes.iter().find(|node| node.id == id).map(|node| node.name.clone());
    let leads_there = |name: &String| !name.contains(char::is_whitespace) && id_of_node(nodes, name) == Ok(id);
    named.filter(leads_there).unwrap_or_else(|| id.to_string())
}

fn no_such_node(nodes: &[pb::Node], text: &str) -> String {
    let nearest = nodes
        .iter()
        .map(|node| (strsim::damerau_levenshtein(text, &node.name), node.name.as_str()))
        .min()
        .filter(|(distance, name)| *distance < name.len() && *distance <= (name.len() / 3).max(1));
    let meant = nearest.map_or_else(|| ":".to_owned(), |(_, name)| format!("; did you mean {name}?"));
    let known: Vec<String> = nodes
        .iter()
        .map(|node| format!("{} (id {})", node.name, node.id))
        .collect();
    format!(
        "unknown preferred node {text}{meant} the nodes are {}",
        known.join(", ")
    )
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Nodes with these names, counted from 1.
    pub fn nodes(names: &[&str]) -> Vec<pb::Node> {
        let node = |(id, name): (u64, &&str)| pb::Node {
            id,
            name: (*name).to_owned(),
            ..pb::Node::default()
        };
        (1..).zip(names).map(node).collect()
    }

    #[test]
    fn a_node_is_named_by_name_or_id_and_an_unknown_one_with_the_nearest() {
        let nodes = nodes(&["berlin", "hamburg", "2"]);
        for (named, id) in [("hamburg", 2), ("1", 1), ("3", 3)] {
            assert_eq!(id_of_node(&nodes, named), Ok(id));
        }
        assert_eq!(id_of_node(&nodes, "2"), Ok(2), "an id before a name");
        assert_eq!(
            id_of_node(&nodes, "hamburk").unwrap_err(),
            "unknown preferred node hamburk; did you mean hamburg? the nodes are berlin (id 1), hamburg (id 2), 2 (id 3)"
        );
        assert_eq!(
            id_of_node(&nodes, "7").unwrap_err(),
            "unknown preferred node 7: the nodes are berlin (id 1), hamburg (id 2), 2 (id 3)"
        );
    }

    #[test]
    fn what_a_node_is_called_leads_to_it() {
        let nodes = nodes(&["berlin", "hamburg", "2"]);
        let called = [1, 2, 3, 9].map(|id| name_of_node(&nodes, id));
        assert_eq!(called, ["berlin", "hamburg", "3", "9"]);
    }
}
