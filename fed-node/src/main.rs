//! The `fed-node` program.

/// With the system allocator, the many small allocations, RocksDB's included, take a sixth of the CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub(crate) fn main() -> std::process::ExitCode {
    fed_node::main()
}
