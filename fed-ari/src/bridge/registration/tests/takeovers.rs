//! Exact interleavings with a floating address. Node 1 holds it first, and node 0 is its heir.

use super::script::run_all;

#[test]
fn a_contact_belongs_to_the_holder_of_its_address() {
    #[rustfmt::skip]
    run_all(1, &[
        ("the holder dies", "1 gain +A settle stop release 0 | gain run 1 start", "survey A, place A, offer A", "0A"),
        ("a drain", "1 gain +A settle release 0 | gain run", "survey A, place A, offer A", "0A"),
        ("no quorum", "1 gain +A settle stop release 0 isolate | gain run heal 1 start", "survey A, place A", "0A"),
        ("a fixed contact stays", "1 gain +a settle release 0 | gain run", "", "1a"),
        ("nobody holds it", "1 gain +A settle release settle gain", "", "1A"),
        ("it returns", "1 gain +A settle release 0 gain settle release 1 gain", "", "1A"),
        ("it returns at once", "1 gain +A settle release 0 gain run release 1 gain", "", "1A"),
        ("a split heals back", "1 gain +A settle 0 gain settle release", "", "1A"),
        ("a split heals forward", "1 gain +A settle 0 gain settle 1 release", "", "0A"),
        ("registered in a split", "1 gain isolate +A events 0 gain settle 1 release heal", "", "0A"),
        ("a new port", "1 gain +A settle stop release 0 isolate gain run +B events heal 1 start", "", "0B"),
        ("a new port first", "1 gain +A settle stop release 0 isolate +B events gain run heal 1 start", "", "0B"),
        ("unregistered", "1 gain +A settle stop release 0 isolate gain run -A events heal settle 1 start", "", ""),
        ("unregistered later", "1 gain +A settle stop release 0 gain settle -A settle 1 start", "", ""),
        ("moved during it", "1 gain +A settle release 0 gain until:offer 2 +c events run", "", "2c"),
        ("moved unseen", "1 gain +A settle 2 watermark stop +c 1 stop release 0 gain settle 2 start 1 start", "", "2c"),
        ("a stale rival", "2 +c settle watermark stop wait:9000 1 gain +A settle release 0 gain settle 2 start", "", "0A"),
    ]);
}
