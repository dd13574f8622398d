#!/bin/sh
# Makes a container fit to be a node, then runs the agent.
set -e
# Docker mounts these read-only. Pods need cgroups, and their network needs sysctls.
while read -r _ point kind options _; do
  case $kind:$point:$options in cgroup*:ro,* | sysfs:/sys:ro,* | proc:/proc/sys:ro,*) mount -o remount,rw,bind "$point" ;; esac
done </proc/mounts
mount --make-rshared /
# A cgroup of version 2 has either processes or children with limits.
if [ -e /sys/fs/cgroup/cgroup.type ]; then
  mkdir -p /sys/fs/cgroup/system
  for process in 1 $$; do echo "$process" >/sys/fs/cgroup/system/cgroup.procs; done
fi
# Docker 29 sets a soft limit of 1,024 open files, which pods would inherit. The maximum is that of trireme-node.service.
files=$(ulimit -H -n)
[ "$files" -le 1048576 ] || files=1048576
[ "$(ulimit -S -n)" -ge "$files" ] || ulimit -S -n "$files" || true
exec /trireme agent "$@"
