#!/usr/bin/env bash
# push-images.sh DIRECTORY HOST/NAME: pushes the images of a release, from its archives in DIRECTORY. Docker must be logged in.
# Each tag of the archives becomes a manifest list of the architectures that have it.
set -euo pipefail
[[ $# = 2 && $2 =~ ^([^/]*[.:][^/]*|localhost)/ ]] || { echo "usage: $0 DIRECTORY HOST/NAME" >&2; exit 2; }
# A GitHub repository's name may have capitals, and an image's may not.
repository=${2,,}

declare -A images
for archive in "$1"/trireme-*-images.tar.gz; do
  tags=$(docker load --input "$archive" | sed -n 's/^Loaded image: trireme://p')
  [ -n "$tags" ] || { echo "$archive has no image of Trireme" >&2; exit 1; }
  name=${archive%-images.tar.gz}
  for tag in $tags; do
    image=$repository:$tag-${name##*-}
    docker tag "trireme:$tag" "$image"
    # Or this name would be left with the last architecture.
    docker rmi "trireme:$tag" >/dev/null
    docker push --quiet "$image"
    images[$tag]+=" $image"
  done
done

for tag in "${!images[@]}"; do
  read -ra members <<<"${images[$tag]}"
  docker manifest create --amend "$repository:$tag" "${members[@]}"
  docker manifest push --purge "$repository:$tag"
done
