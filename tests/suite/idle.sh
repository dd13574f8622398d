#!/usr/bin/env bash
# Runs a command in the processor time that everything else leaves idle. The kernel may share that time by sessions, so the command has
# one of its own. Started in the background, its process id is that of its group.
exec setsid bash -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"' idle "$@"
