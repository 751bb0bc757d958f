/** FUSE file systems are classified by their driver. */
import { expect, test } from "vitest";
import {
  classifyFuseMount,
  whyUnreliableForSqlite,
} from "../../../src/platform/files/file-systems.ts";

const options = "rw,nosuid,nodev,relatime";
const mounts = [
  `22 1 8:1 / / ${options} shared:1 - ext4 /dev/sda1 rw`,
  `40 22 0:45 / /mnt/ssh ${options} shared:9 - fuse.sshfs me@host:/srv rw,user_id=0`,
  `41 22 0:46 / /mnt/s3 ${options} - fuse.s3fs s3fs rw`,
  `42 22 0:47 / /mnt/cloud ${options} - fuse.rclone drive:lockd rw`,
  `43 22 0:48 / /mnt/aws ${options} - fuse mountpoint-s3 rw`,
  `44 22 8:17 / /mnt/usb ${options} - fuseblk /dev/sdb1 rw,blksize=4096`,
  `45 22 0:300 / /run/root ${options} - fuse.fuse-overlayfs fuse-overlayfs rw`,
  `46 22 0:50 / /mnt/own ${options} - fuse.myfs something rw`,
  `47 22 0:51 / /mnt/host ${options} - virtiofs share rw`,
].join("\n");

/** The device number as `stat` reports it. */
function device(major: number, minor: number): number {
  return (minor & 0xff) | (major << 8) | ((minor & ~0xff) << 12);
}

test.each([
  [0, 45, "sshfs (FUSE)", "network"],
  [0, 46, "s3fs (FUSE)", "network"],
  [0, 47, "rclone (FUSE)", "network"],
  [0, 48, "mountpoint-s3 (FUSE)", "network"],
  [8, 17, "fuseblk (FUSE)", "local"],
  [0, 300, "fuse-overlayfs (FUSE)", "container"],
  [0, 50, "myfs (FUSE)", "fuse"],
  [0, 51, "virtiofs (FUSE)", "network"],
  [0, 99, "FUSE", "fuse"],
])("device %i:%i is %s, %s", (major, minor, name, trait) => {
  const found = classifyFuseMount(mounts, device(major, minor));
  expect(found).toMatchObject({ name, trait });
  const reason = whyUnreliableForSqlite("/d", found);
  expect(reason === undefined).toBe(trait !== "network");
  if (reason !== undefined) expect(reason).toContain(`/d is on ${name}: `);
});
