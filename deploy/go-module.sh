#!/usr/bin/env bash
# go-module.sh HOST/OWNER/REPOSITORY vVERSION: tags the Go client as a module below the repository's address, and prints the tag.
#
# `go get` needs a module that is named after its address, which the tree does not know. So the tag is on a copy of HEAD in which
# the module is renamed. It has no parent and no workflows, because GitHub refuses a workflow's push that would change one.
# Branches, the index and the working tree stay as they are.
set -euo pipefail
if [[ $# != 2 || ! ${1#https://} =~ ^[a-z0-9-]+\.[a-z0-9.-]+/[A-Za-z0-9._/-]+$ || ! $2 =~ ^v[01]\.[0-9]+\.[0-9]+ ]]; then
  echo "usage: $0 HOST/OWNER/REPOSITORY vVERSION (from v2 on, Go needs another module path)" >&2
  exit 2
fi
cd "$(dirname "$0")/.."
directory=api/client/go
module=${1#https://}/$directory
tag=$directory/$2

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export GIT_INDEX_FILE=$work/index
git read-tree HEAD
git ls-files -z .github | git update-index --force-remove -z --stdin
# Generated files have the old name only inside a descriptor, whose length must not change.
git ls-files --stage "$directory/go.mod" "$directory/*.go" ":!$directory/triremev1" >"$work/files"
while read -r mode blob _ path; do
  blob=$(git cat-file blob "$blob" | sed -E "s#(^module |\")trireme/client#\1$module#" | git hash-object -w --stdin)
  git update-index --cacheinfo "$mode,$blob,$path"
done <"$work/files"

# With the author and date of HEAD, a second run makes the same commit.
for field in NAME=%an EMAIL=%ae DATE=%aI; do
  value=$(git show --no-patch --format="tformat:$field" HEAD)
  export "GIT_AUTHOR_$value" "GIT_COMMITTER_$value"
done
commit=$(git commit-tree -m "$directory: name the module after its address" -m "From $(git rev-parse HEAD)." "$(git write-tree)")
[ "$(git rev-parse --quiet --verify "refs/tags/$tag")" = "$commit" ] || git tag "$tag" "$commit"
echo "$tag"
