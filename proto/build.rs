//! Compiles every `.proto` file in `proto/` without needing `protoc` on the machine.

use std::error::Error;
use std::fs;
use std::path::PathBuf;

use prost::Message;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut files: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir("proto")? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "proto") {
            println!("cargo::rerun-if-changed={}", path.display());
            files.push(path);
        }
    }
    files.sort();
    let descriptors = protox::compile(&files, ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    // Messages that were released without this attribute cannot gain it.
    let extensible = [
        "WatchCallsRequest",
        "CallEvent",
        "CallAccount",
        "CallAccountLeg",
        "PlacedCall",
        "CallParty",
        "GetCallRequest",
        "CallStory",
        "CallStep",
        "CallLeg",
        "SurveyHomeRequest",
        "SurveyHomeReply",
        "HomeEntry",
        "PhoneRequest",
        "PhoneActivity",
        "PhoneContact",
        "PhoneFileRequest",
        "PhoneFile",
        "ResyncPhoneReply",
        "CheckCallsRequest",
        "LastCallCheckRequest",
        "CallCheck",
        "CheckedCall",
        "CheckedServer",
        "CheckProblem",
        "ListRefusalsRequest",
        "ListRefusalsReply",
        "RefusedRequest",
        "CheckPhoneRequest",
        "ListFindingsRequest",
        "ListFindingsReply",
        "Finding",
        "CheckSourceRequest",
        "CheckSourceReply",
        "RehearseTakeoverRequest",
        "Takeover",
        "TakeoverPart",
    ];
    let builder = extensible.iter().fold(tonic_prost_build::configure(), |builder, name| {
        builder.type_attribute(format!(".federated.client.v1.{name}"), "#[non_exhaustive]")
    });
    builder.bytes(".federated.peer").compile_fds(descriptors)?;
    Ok(())
}
