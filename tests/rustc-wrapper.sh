#!/usr/bin/env bash
# rustc for `./x`. It says what cargo's profiles cannot, because they hold for all targets of a package: test programs and the
# libraries of build scripts are not optimized. They run for less time than that would take.
# bash, for dash drops variables with a hyphen in their names, which cargo sets.
shopt -s extglob
case " $* " in
  # These compute for longer than they compile.
  *' --crate-name '@(format|linearizable_cross_check|model_check|rules)' '*) ;;
  *' -C opt-level='*' --test '*)
    # Level 0 would turn them on.
    [[ " $* " = *' debug-assertions=on '* ]] || set -- "$@" -C debug-assertions=off
    set -- "$@" -C opt-level=0 -C overflow-checks=on ;;
  # The mark of [profile.release.build-override] in Cargo.toml.
  *' -C codegen-units=15 '*) set -- "$@" -C opt-level=0 -C debug-assertions=off ;;
esac
exec ${TRIREME_OUTER_WRAPPER:+"$TRIREME_OUTER_WRAPPER"} "$@"
