//! The `fed-node` program.

/// With the system allocator, the many small allocations, RocksDB's included, take a sixth of the CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Embedded here, so that editing a page rebuilds no library. Cargo notices a new file once another one links to it.
static MANUAL: include_dir::Dir<'_> = include_dir::include_dir!("$CARGO_MANIFEST_DIR/../docs");

pub(crate) fn main() -> std::process::ExitCode {
    fed_node_daemon::server::http::console::provide_manual(|path| Some(MANUAL.get_file(path)?.contents()));
    fed_node::main()
}
