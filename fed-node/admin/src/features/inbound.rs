//! Reads a list of DIDs with their destinations, such as an export of FreePBX.

use fed_core::kinds::{Body, InboundRoute, Kind};
use fed_core::services::Pattern;
use fed_node_base::records::fields::item;
use fed_node_base::records::numbers::compact;
use fed_node_base::records::shape::Shape;

use super::Feature;
use crate::import::list::{Form, Known, Line};
use crate::notes::Notes;

pub(super) const FEATURE: Feature = Feature::listed(Form {
    kind: InboundRoute::NAME,
    // FreePBX calls the DID `extension`.
    columns: &[
        "did dids ddi didnumber phonenumber inboundnumber number extension",
        "to destination target forwardto routeto user extension ext",
        "cidnum",
    ],
    is_key,
    needs_users: true,
    read,
});

fn is_key(cell: &str) -> bool {
    compact(cell).is_some() || cell.contains(|c: char| c.is_ascii_digit()) && Pattern::parse(cell).is_ok()
}

fn read(line: &mut Line<'_>, known: &Known<'_>, notes: &mut Notes) -> Result<Option<(String, Body)>, String> {
    // Without a header, a row number or the extension may precede the DID.
    let did = line
        .take(0, |cell| compact(cell).is_some())
        .or_else(|| line.take(0, is_key));
    let is_known = |cell: &str| {
        let directory = &known.directory;
        cell.contains([':', ','])
            || directory.by_number.contains_key(cell)
            || directory.devices.contains_key(cell)
            || known.services.contains_key(cell)
    };
    let to = line.take(1, is_known).or_else(|| line.take(1, |cell| !cell.is_empty()));
    let caller = line.take(2, |_| false);
    let Some(did) = did else {
        notes.add("not imported, routes without a DID, to", to.unwrap_or_default());
        return Ok(None);
    };
    let field = Shape::of(InboundRoute::NAME).field("did");
    let did = field
        .map(|field| item(field, did))
        .filter(|did| is_key(did) && !did.contains(' '));
    let did = did.ok_or("the DID is not one number or pattern")?;
    let to = match (caller, to.map(|to| (to, destination(to, known)))) {
        (None, Some((_, Some(to)))) => Ok(to),
        (Some(_), _) => Err("routes that depend on the caller".to_owned()),
        (_, None) => Err("DIDs without a destination".to_owned()),
        (_, Some((to, None))) => Err(format!(
            "DIDs whose destination {:?} is unknown here",
            format!("{to:.60}")
        )),
    };
    let Ok(to) = to.map_err(|why| notes.add(&format!("not imported, {why}"), &did)) else {
        return Ok(None);
    };
    let id = did
        .trim_start_matches(['+', '_'])
        .replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    Ok(Some((
        id,
        Body::from([("did".to_owned(), vec![did].into()), ("to".to_owned(), to.into())]),
    )))
}

/// Ours, or `CONTEXT,EXTENSION,PRIORITY` of FreePBX and Issabel.
fn destination(text: &str, known: &Known<'_>) -> Option<String> {
    let user = |number: &str| known.directory.by_number.get(number).cloned();
    let record = |number: &str| {
        let (kind, id) = known.services.get(number)?.split_once(' ')?;
        ["group", "menu", "queue", "room", "schedule"]
            .contains(&kind)
            .then(|| format!("{kind}:{id}"))
    };
    match Vec::from_iter(text.split(','))[..] {
        [own] => user(own).or_else(|| record(own)).or(Some(own.to_owned())),
        ["ext-local", mailbox, _] if mailbox.starts_with("vm") => Some(format!("mailbox:{}", user(mailbox.get(3..)?)?)),
        [
            "from-did-direct" | "ext-local" | "from-internal" | "ext-findmefollow",
            number,
            _,
        ] => user(number).or_else(|| record(number)),
        [context, number, _] => {
            let kinds = [
                ("ext-queues", "queue:"),
                ("ext-group", "group:"),
                ("ext-meetme", "room:"),
            ];
            let (_, kind) = kinds.iter().find(|(own, _)| *own == context)?;
            record(number).filter(|record| record.starts_with(kind))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::list::testing;

    #[test]
    fn destinations_are_translated_and_unknown_ones_left_out() {
        let read = |text| testing::read(&FEATURE.list.unwrap(), text).unwrap();
        let freepbx = "cidnum;extension;destination\n;2025550111;ext-queues,600,1\n;2025550112;ext-local,vmb1002,1\n\
            ;2025550113;ivr-3,s,1\n555;2025550114;from-did-direct,1001,1\n;;from-did-direct,1001,1";
        assert_eq!(
            read(freepbx),
            [
                "2025550111 {did:[2025550111],to:queue:support}",
                "2025550112 {did:[2025550112],to:mailbox:bob}",
                "not imported, DIDs whose destination \"ivr-3,s,1\" is unknown here: 2025550113",
                "not imported, routes that depend on the caller: 2025550114",
                "not imported, routes without a DID, to: from-did-direct,1001,1",
            ]
        );
        for text in [
            "+1 (202) 555-0111,1001",
            "Phone Number,Extension\n+1 202 555 0111,1001",
            "did,to\n+12025550111,alice",
        ] {
            assert_eq!(read(text), ["12025550111 {did:[+12025550111],to:alice}"]);
        }
    }
}
