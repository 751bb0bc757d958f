// Gives a process another host name and boot id. A fixture thus names no real machine, and the one
// that has made it does not take its clock for that of the running boot.
const fs = require("node:fs");

const { readFileSync } = fs;
fs.readFileSync = (file, ...rest) =>
  file === "/proc/sys/kernel/random/boot_id" ? "fixture-boot" : readFileSync(file, ...rest);
require("node:os").hostname = () => "fixture-host";
require("node:module").syncBuiltinESMExports();
