//! Links the development build at a fixed address. Tests start it thousands of times, and relocating it took a third of
//! each start. A release stays position-independent.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
