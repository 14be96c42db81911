//! Compiles the peer protocol. Depending on fed-proto for it would build the federation's client API too.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=peer.proto");
    let descriptors = protox::compile(["peer.proto"], ["."])?;
    tonic_prost_build::configure()
        .bytes(".federated.peer")
        .compile_fds(descriptors)?;
    Ok(())
}
