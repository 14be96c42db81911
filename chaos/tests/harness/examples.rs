//! The example runs by itself to its end.

use std::process::Command;

#[test]
fn somebody_elses_cluster_is_tested_and_its_stale_copy_found() {
    // Cargo puts the examples of this build beside the folder of this test.
    let test = std::env::current_exe().expect("this test is a file");
    let build = test.parent().and_then(|deps| deps.parent()).expect("a build folder");
    let said = Command::new(build.join("examples/your_cluster"))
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
