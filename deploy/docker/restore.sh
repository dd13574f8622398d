#!/usr/bin/env bash
# Restores the Compose cluster into empty volumes, and starts it:
#
#   deploy/docker/restore.sh [BACKUPS] [--recovery-key FILE] [--at MOMENT] [--from-cluster ID] [--without-secrets]
#
# BACKUPS is s3://bucket/prefix, a path below /backups in that volume, or a path on this machine; by default TRIREME_BACKUP_TO or
# /backups. The recovery key is needed if the volume `authority` is lost too. COMPOSE names the version of Compose to use.
set -euo pipefail
if [ -n "${COMPOSE:-}" ]; then read -ra compose <<<"$COMPOSE"
elif docker compose version >/dev/null 2>&1; then compose=(docker compose)
else compose=(docker-compose); fi

backups=
options=(--rm -T)
if [[ $# != 0 && $1 != -* ]]; then
  backups=$1
  shift
  if [[ $backups != s3://* && $backups/ != /backups/* ]]; then
    [ -e "$backups" ] || { echo "$backups does not exist" >&2; exit 1; }
    [[ $backups == /* ]] || backups=$(pwd -P)/$backups
    options+=(-v "$backups:/source:ro")
    backups=/source
  fi
fi

# The new id makes the cluster refuse old masters that return.
flags=("--cluster-id=${TRIREME_CLUSTER_ID:-compose}-$(date +%s)")
key=
default_key=/volumes/authority
while [ $# != 0 ]; do
  case $1 in
    --recovery-key) key=${2:?--recovery-key needs a file}; shift ;;
    --recovery-key=*) key=${1#*=} ;;
    --without-secrets) default_key=''; flags+=("$1") ;;
    *) flags+=("$1") ;;
  esac
  shift
done
# The key goes through standard input, because the container's user cannot read a private file.
if [ -n "$key" ]; then flags+=(--recovery-key=-); elif [ -n "$default_key" ]; then flags+=("--recovery-key=$default_key"); fi
exec <"${key:-/dev/null}"

cd "$(dirname "$0")/../.."
# Compose also reads .env.
[ -n "$backups" ] || backups=$("${compose[@]}" config </dev/null | awk '$1 == "TRIREME_BACKUP_TO:" && !seen++ { print $2 }')
files=(-f docker-compose.yml -f deploy/docker/restore.yml)
# -f replaces COMPOSE_FILE, and both commands must describe the same network.
case ${COMPOSE_FILE:-$(grep -s '^COMPOSE_FILE=' .env)} in
  *reserved-addresses.yml*) files+=(-f deploy/docker/reserved-addresses.yml) ;;
esac
"${compose[@]}" "${files[@]}" run "${options[@]}" restore "$backups" "${flags[@]}"
"${compose[@]}" up -d
