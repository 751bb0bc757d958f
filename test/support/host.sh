#!/usr/bin/env bash
# Process 1 of a test host. hosts.ts starts it in new namespaces, so its mounts end with it.
#
#   host.sh ROOT HOST_NAME [ro|rw SOURCE TARGET]...
#
# Makes ROOT the host's file system, prints a line, and lives until its input closes.
set -euo pipefail
[ $$ = 1 ] || { echo "host.sh needs namespaces of its own" >&2 && exit 2; }
root=$1 host_name=$2
shift 2

# ro|rw SOURCE TARGET
bind() {
  if [ -d "$2" ]; then mkdir -p "$root$3"; else touch "$root$3"; fi
  mount --bind -o "$1" "$2" "$root$3"
}

# Programs look for the file system of a path in the mount table, so the root needs an entry.
mount --bind "$root" "$root"
cd "$root"
mkdir -p dev/pts etc proc root run var/lib
mkdir -m 1777 tmp dev/shm
for path in /usr /bin /sbin /lib /lib64 /etc/{alternatives,ld.so.cache,passwd,group}; do
  [ ! -e "$path" ] || bind ro "$path" "$path"
done
for path in /dev/{null,zero,urandom,tty}; do bind rw "$path" "$path"; done
mount -t devpts -o newinstance devpts dev/pts
mount -t proc proc proc
ln -s pts/ptmx /proc/self/fd dev
while [ $# -gt 0 ]; do
  bind "$1" "$2" "$3"
  shift 3
done

echo "$host_name" | tee etc/hostname >proc/sys/kernel/hostname
echo "hosts: files" >etc/nsswitch.conf
cat proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id

echo ready
# While Bash waits for a child, it also reaps the host's orphans.
cat >/dev/null
