#!/bin/sh
# A RUSTC_WRAPPER that compiles test targets with an optimization level of at most 1.
#
# Cargo can only set the level for a whole package. The checkers and the reference store need higher levels for their
# libraries, but not for their tests. Level 0 would make the exhaustive searches in the tests too slow.
case " $* " in
*" --test "*) ;;
*) exec "$@" ;;
esac
case " $* " in
*" opt-level="[23]" "*) exec "$@" -C opt-level=1 -C codegen-units=16 ;;
*) exec "$@" ;;
esac
