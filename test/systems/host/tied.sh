#!/usr/bin/env bash
# tied.sh COMMAND...: runs the command until it ends or this script's input closes, which also
# happens when the caller is killed. The namespaces take all its processes and mounts with them.
set -eu
if [ $$ != 1 ]; then exec unshare --pid --mount-proc --kill-child bash "$0" "$@"; fi
"$@" </dev/null &
(cat >/dev/null && exit 130) <&0 &
wait -n
