#!/usr/bin/env bash
# Builds the guest's system in the current, empty folder. Nothing of the checkout goes into it.
#   linux     the kernel, which runs as a program
#   root.img  Debian 13 with systemd, NFS and Docker. Debian 12 has no `docker compose`.
#   bare.tar  Debian 13 before those were added, from which the stand-in images are made
#   packages  a source for apt with tini, for the same purpose
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp
umask 022

apt-get update -qq
# shellcheck disable=SC2016 # a field of apt
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 'Component: main' | sed -n 1p)
: "${mirror:?apt knows no mirror of Debian}"
eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
export http_proxy https_proxy

# The host's own package: in Debian 13's User-Mode Linux (6.12), Node.js aborts and hangs.
apt-get download user-mode-linux
dpkg-deb --extract user-mode-linux_*.deb kernel
mv kernel/usr/bin/linux.uml linux

mkdir -p root/etc/dpkg/dpkg.cfg.d
printf '%s\n' force-unsafe-io path-exclude=/usr/share/{doc,locale,man}/'*' \
  >root/etc/dpkg/dpkg.cfg.d/guest
debootstrap --variant=minbase --include=libatomic1 trixie root "$mirror"
chroot root apt-get clean
rm -rf root/usr/share/{doc,locale,man}/*
tar --create --file bare.tar --directory root --one-file-system \
  --exclude='./var/lib/apt/lists/*' --exclude=gconv --exclude=zoneinfo .

# While the packages are installed, the system uses the host's network and may start no service.
cp /etc/hosts root/etc/hosts
printf '#!/bin/sh\nexit 101\n' >root/usr/sbin/policy-rc.d
chmod +x root/usr/sbin/policy-rc.d
chroot root apt-get install --yes --no-install-recommends \
  systemd-sysv dbus kmod iproute2 netbase procps curl \
  nfs-kernel-server e2fsprogs xfsprogs eatmydata \
  docker.io docker-cli docker-compose docker-buildx
chroot root sh -ec 'mkdir /srv/packages && cd /srv/packages && apt-get download tini
  apt-cache show tini | sed "s|^Filename: .*|Filename: ./$(ls *.deb)|" >Packages
  apt-get clean'
mv root/srv/packages .
rm -rf root/var/lib/apt/lists/*

mkdir -p root/usr/lib/modules root/opt/lockd root/exchange
mv kernel/usr/lib/uml/modules/* root/usr/lib/modules/
chroot root depmod "$(ls root/usr/lib/modules)"
chroot root update-alternatives --set iptables /usr/sbin/iptables-legacy
chroot root useradd --create-home --uid 1500 tester
echo guest >root/etc/hostname
echo '127.0.0.1 localhost guest' >root/etc/hosts
: >root/etc/resolv.conf
ln -s /opt/lockd/bin/lockd.js root/usr/local/bin/lockd
ln -s /opt/lockd/node root/usr/local/bin/node

# The guest boots into this unit, so it runs only the services that a test starts.
cat >root/etc/systemd/system/tests.service <<'END'
[Unit]
AllowIsolate=yes
Wants=dbus.service

[Service]
ExecStartPre=mount /dev/ubdb /opt/lockd
ExecStart=bash /opt/lockd/test/systems/guest/boot.sh
ExecStopPost=systemctl poweroff --force --force
StandardOutput=journal+console
KillMode=process
TasksMax=infinity
LimitNOFILE=65536
END
chroot root systemctl mask ldconfig.service apt-daily{,-upgrade}.timer \
  {dpkg-db-backup,e2scrub_all,fstrim}.timer

mke2fs -q -t ext4 -E lazy_itable_init=0 -d root root.img 8G
rm -rf --one-file-system root kernel user-mode-linux_*.deb
