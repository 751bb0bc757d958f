#!/bin/sh
# Makes the certificates that an island lacks, and copies those for its users to DEVENV_OUT.
# The config directory holds the originals, so a second run changes nothing, and the copies
# follow a new CA. With DEVENV_PEER_CONFIG, that island and this one trust each other.
set -eu
config=${LOCKD_CONFIG_DIR:?the config directory of the server}
out=${DEVENV_OUT:?the folder for the copies}
host=${DEVENV_HOST:?the host name of the server}
server=${DEVENV_SERVER:?the URL at which users reach the server}
peer=${DEVENV_PEER_CONFIG:-}

umask 077
mkdir -p "$config/clients" "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

issue() { # FILE, then the words after `lockd auth new`
  file=$config/$1
  shift
  [ -e "$file" ] || lockd auth new "$@" --out "$file"
}

publish() { # FILE MODE
  copy=$out/${1##*/}
  cmp -s "$1" "$copy" || install -m "$2" "$1" "$copy"
}

issue ca.pem ca --cn "$host-dev-ca"
issue server.pem server --cn "$host" --hosts "$host,localhost,127.0.0.1"
issue tc-client.pem tcclient --cn "$host-tc-client"
issue clients/client-1.pem client --cn client-1 --namespace default=rw
issue clients/client-2.pem client --cn client-2 --namespace default=r
issue clients/client-3.pem client --cn client-3 --namespace default=w
issue clients/client-4.pem client --cn client-4 --namespace orders=rw
issue clients/client-5.pem client --cn client-5 --rw-all

lockd tc ca-export >"$work/ca.crt"
if [ -n "$peer" ]; then
  lockd tc trust add --ca "$work/ca.crt" --trust-dir "$peer/tc-trust.d"
  lockd tc trust add --ca "${out%/*}/ca.crt"
fi
# The last certificate of a bundle is its own.
awk '/BEGIN CERTIFICATE/ { text = "" } { text = text $0 "\n" } /END CERTIFICATE/ { last = text }
  END { printf "%s", last }' "$config/server.pem" >"$work/server.crt"
# A container does not know where the clone lies on its host.
cat >"$work/env" <<END
# In the top folder of the clone: . ./devenv/${out##*/devenv/}/env
export LOCKD_CLIENT_SERVER=$server
export LOCKD_CLIENT_BUNDLE="\$PWD/devenv/${out##*/devenv/}/client-1.pem"
export LOCKD_CONFIG="\$PWD/devenv/islands.yaml"
END

for file in "$config"/clients/client-?.pem "$config/tc-client.pem"; do publish "$file" 600; done
for file in "$work"/*; do publish "$file" 644; done

if [ "$(id -u)" = 0 ]; then
  chown -R "${DEVENV_USER:-0:0}" "$config" ${peer:+"$peer"}
  # Folders that are shared with a virtual machine may refuse, and belong to the caller anyway.
  chown -R --reference="${out%/*}" "$out" || echo "$out keeps its owner" >&2
fi
echo "the certificates of $host are in $out"
