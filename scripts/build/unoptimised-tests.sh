#!/bin/sh
# A RUSTC_WRAPPER that compiles test programs at level 0, and leaves the libraries that they link as they are.
#
# A crate's unit tests compile all of it again, and most run for less time than optimising them takes. Cargo has only one
# level for a package's library and its tests.
case "${CARGO_CRATE_NAME:-}: $* " in
# These tests replay thousands of crashes, or fill queues.
dlog_storage:*" --test "* | dlog_groups:*" --test "*) exec "$@" -C opt-level=1 ;;
*" --test "*) exec "$@" -C opt-level=0 ;;
*) exec "$@" ;;
esac
