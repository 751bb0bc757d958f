#!/usr/bin/env bash
# Runs the program that the host has named. The host turns the guest off when it sees the outcome.
set -eu
mount -t hostfs none /exchange
exec >>/exchange/output 2>&1
export HOME=/root NO_COLOR=1 AWS_EC2_METADATA_DISABLED=true TEST_SUMMARY=/exchange/summary
cd /opt/lockd
read -ra words </exchange/program
code=0
node "test/systems/guest/${words[0]}" "${words[@]:1}" || code=$?
if [ $code != 0 ]; then
  ps -eL -o pid,tid,stat,wchan:32,comm >/exchange/threads || true
  journalctl --no-pager >/exchange/journal || true
  find /tmp -name log -type f -exec tail --verbose --lines 300 {} + >/exchange/servers || true
fi
echo "exit code $code" >>/exchange/outcome
