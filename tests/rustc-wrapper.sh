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

# A crate's first build keeps no incremental data. CARGO_INCREMENTAL cannot say so: changing it compiles every crate again.
arguments=("$@") incremental=
for i in "${!arguments[@]}"; do
  case ${arguments[i]} in
    --out-dir) directory=${arguments[i + 1]} ;;
    extra-filename=*) suffix=${arguments[i]#*=} ;;
    incremental=*) [ "${arguments[i - 1]}" != -C ] || incremental=$i ;;
  esac
done
if [ -n "$incremental" ] && [ ! -e "$directory/$CARGO_CRATE_NAME$suffix.d" ] &&
  ! compgen -G "${arguments[incremental]#*=}/$CARGO_CRATE_NAME-*" >/dev/null; then
  set -- "${arguments[@]:0:incremental-1}" "${arguments[@]:incremental+1}"
fi
exec ${TRIREME_OUTER_WRAPPER:+"$TRIREME_OUTER_WRAPPER"} "$@"
