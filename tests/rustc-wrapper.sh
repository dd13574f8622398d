#!/usr/bin/env bash
# rustc for `./x test`: programs of tests are not optimised, while the libraries and binaries that they use are.
# Cargo's profiles cannot say so: they hold for all targets of a package.
# bash, for dash drops variables with a hyphen in their names, which cargo sets.
shopt -s extglob
case " $* " in
  # These compute for longer than they compile.
  *' --crate-name '@(format|linearizable_cross_check|model_check|rules)' '*) ;;
  *' --test '*) set -- "$@" -C opt-level=0 -C debug-assertions=off -C debuginfo=0 -C strip=debuginfo ;;
esac
exec ${TRIREME_OUTER_WRAPPER:+"$TRIREME_OUTER_WRAPPER"} "$@"
