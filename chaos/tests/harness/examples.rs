//! The example runs by itself to its end.

use std::path::Path;
use std::process::Command;

#[test]
fn somebody_elses_cluster_is_tested_and_its_stale_copy_found() {
    let said = Command::new(Path::new(env!("CARGO_BIN_EXE_chaos")).with_file_name("examples/your_cluster"))
        .output()
        .expect("it was built");
    let out = String::from_utf8_lossy(&said.stdout);
    assert!(
        said.status.success(),
        "{out}\n{}",
        String::from_utf8_lossy(&said.stderr)
    );
    assert!(
        out.contains("at the leader: linearizable: true") && out.contains("at both: linearizable: false"),
        "{out}"
    );
}
