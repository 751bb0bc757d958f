#!/usr/bin/env bash
# Starts the kernel's NFS server, and mounts its export on the machines a and b. A machine is a set
# of namespaces. The kernel keeps one NFS client, with its own caches, for each network namespace.
set -euo pipefail
grep -q systemd.unit=tests.service /proc/cmdline # only in the guest

mkdir -p /srv/export /mnt/v3 /mnt/v4.2 /run/machines
mount -t tmpfs --make-private none /run/machines
ip link add switch address 02:00:00:00:00:01 up type bridge
ip address add 192.0.2.1/24 dev switch
printf '192.0.2.%s\n' '1 files' '10 a' '11 b' >>/etc/hosts

# The machines come first, so that they do not see the exported disk.
for name in a b; do
  own=/run/machines/$name
  ip netns add $name
  ip link add to-$name master switch up type veth peer eth0 netns $name
  touch "$own".{mount,uts}
  cat /proc/sys/kernel/random/uuid >"$own.boot"
  nsenter --net=/run/netns/$name unshare --mount="$own.mount" --uts="$own.uts" bash -e <<END
hostname $name
ip address add 192.0.2.$((16#$name))/24 dev eth0
ip link set eth0 up
ip link set lo up
# Processes with the same boot id compare their monotonic clocks, which two machines cannot do.
mount --bind $own.boot /proc/sys/kernel/random/boot_id
mount -t tmpfs -o uid=tester,mode=700 none /home/tester
# Version 3 needs a lock service on each client.
mount -t tmpfs none /run
mount -t tmpfs none /var/lib/nfs
mkdir /run/rpcbind /var/lib/nfs/sm{,.bak}
rpcbind
rpc.statd --no-notify
END
done

mkfs.ext4 -q /dev/ubdc
mount /dev/ubdc /srv/export
chmod 1777 /srv/export
echo '/srv/export 192.0.2.0/24(rw,sync,no_subtree_check)' >/etc/exports
systemctl start nfs-server

for name in a b; do
  for version in 3 4.2; do
    nsenter --net=/run/netns/$name --mount=/run/machines/$name.mount --uts=/run/machines/$name.uts \
      mount -t nfs -o vers=$version,hard,lookupcache=positive files:/srv/export /mnt/v$version
  done
done
