#!/usr/bin/env bash
# stand-ins.sh SYSTEM MINIO CHECKOUT NODE PACKAGE...: writes images/node.tar, minio.tar and build.tar.
set -euo pipefail
system=$1 minio=$2 checkout=$3 node=$4
umask 022
mkdir -p images/{node,minio/{bin,tmp}}
cd images

tar --extract --file "$system/bare.tar" --directory node
install "$node" node/usr/local/bin/node
chroot node useradd --create-home --uid 1000 node
# The Dockerfile installs tini with apt.
cp -r "$system/packages" node/srv/
echo 'deb [trusted=yes] file:/srv/packages ./' >node/etc/apt/sources.list

install "$minio"/{minio,mc} minio/bin/
(cd node && cp --parents --dereference lib64/ld-linux-* \
  lib/x86_64-linux-gnu/lib{c,dl,pthread,resolv}.so.? ../minio)

for name in node minio; do tar --create --file $name.tar --directory $name .; done
tar --create --file build.tar --directory "$checkout" --mode a+rX --transform 's|^|src/|S' \
  --anchored --exclude dist/commands bin dist package.json oclif.manifest.json LICENSE "${@:5}"
rm -r node minio
