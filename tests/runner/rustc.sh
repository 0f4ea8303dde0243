#!/bin/bash
# Compiles test programs with less optimization than the libraries and binaries that they test. A
# cargo profile cannot tell the two apart, and optimizing a test takes longer than running it.
#
# The script needs bash, because dash would drop the variable CARGO_BIN_EXE_cluster-benches.
[[ " $* " == *" --test "* ]] || exec "$@"
case ${CARGO_CRATE_NAME:-} in
    # These tests compute for a long time, or generate load.
    cluster | engine | load | wal) exec "$@" -C opt-level=1 ;;
    *) exec "$@" -C opt-level=0 ;;
esac
