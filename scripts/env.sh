# Sourced at the top of a checkout, by the Makefile, .ci/run and anyone who builds by hand: one compiler, one target folder, one RocksDB.
# The target folder lives outside the checkout, so that dependencies are built once per machine.
export PATH="$HOME/.cargo/bin:$PATH"
federated_asterisk_cache="${XDG_CACHE_HOME:-$HOME/.cache}/federated-asterisk"
# Exists only if scripts/nodejs found the system's Node.js too old.
[ ! -d "$federated_asterisk_cache/tools/nodejs" ] || PATH="$federated_asterisk_cache/tools/nodejs/bin:$PATH"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$federated_asterisk_cache/target}"
if command -v ccache >/dev/null 2>&1; then
  export CC="${CC:-ccache gcc}" CXX="${CXX:-ccache g++}"
  export CCACHE_MAXSIZE="${CCACHE_MAXSIZE:-5G}"
fi
# What scripts/rocksdb built for this Cargo.lock; without it, cargo builds RocksDB itself, in half an hour. Somebody's own stays.
rocksdb_built="$federated_asterisk_cache/rocksdb/$(sed -n '/^name = "librocksdb-sys"$/{n;s/^version = "\(.*\)"$/\1/p}' Cargo.lock)${FED_TOOLCHAIN:+-$FED_TOOLCHAIN}"
case "${ROCKSDB_LIB_DIR:-}" in
  "" | "$federated_asterisk_cache"/*)
    if [ -f "$rocksdb_built/librocksdb.a" ]; then
      export ROCKSDB_LIB_DIR="$rocksdb_built" ROCKSDB_STATIC=1
    else
      unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
    fi
    ;;
esac
