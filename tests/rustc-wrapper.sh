#!/bin/sh
# A RUSTC_WRAPPER that lowers the optimization level of test targets.
#
# Cargo can only set the level for a whole package. The checkers and the reference store need a high level for their
# libraries, but their tests would take much longer to optimize than to run.
case " $* " in
*" --test "*) ;;
*) exec "$@" ;;
esac
case $CARGO_PKG_NAME/$CARGO_CRATE_NAME in
# These tests contain exhaustive searches.
elle-rs/* | keyquake-audit/keyquake_audit | keyquake-rollout/properties) level=1 ;;
*) level=0 ;;
esac
exec "$@" -C opt-level=$level -C codegen-units=16
