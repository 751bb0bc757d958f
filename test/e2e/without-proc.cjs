/**
 * Preloaded into lockd and its watchdog, this hides /proc, and gives `ps` the limits that it has on
 * macOS. With TEST_PS=refused there is no `ps` either, as in a sandbox there. While the file
 * TEST_PS_STALL exists, a listing of all processes hangs.
 */
const childProcess = require("node:child_process");
const fs = require("node:fs");

const { readlinkSync } = fs;
for (const name of ["existsSync", "openSync", "readFileSync", "readdirSync", "readlinkSync"]) {
  const real = fs[name];
  fs[name] = (file, ...rest) => real(/^\/proc\b/.test(file) ? `/absent${file}` : file, ...rest);
}

const { spawn, spawnSync } = childProcess;
const { NODE_OPTIONS, TEST_PS, TEST_PS_STALL } = process.env;

childProcess.spawn = (file, words, options) => {
  if (file !== process.execPath) {
    const child = spawn(file, words, options);
    if (process.env.TEST_DIE_AT_SPAWN) process.kill(process.pid, "SIGKILL");
    return child;
  }
  const env = { ...options.env, NODE_OPTIONS, TEST_PS, TEST_PS_STALL };
  return spawn(file, words, { ...options, env });
};

const wordsOfMacOs = /^(-[Aop]|-ww|e?ww|[\d,]+|(pid|ppid|pgid|stat|tty|lstart|ucomm|command)=)$/;

childProcess.spawnSync = (file, words, options) => {
  if (file !== "ps") return spawnSync(file, words, options);
  if (TEST_PS === "refused") return spawnSync("/absent/ps", words, options);
  if (!words.every((word) => wordsOfMacOs.test(word))) throw new Error(`macOS: ps ${words}`);
  while (words[0] === "-A" && TEST_PS_STALL && fs.existsSync(TEST_PS_STALL)) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
  }
  const result = spawnSync(file, words, options);
  if (words[0] !== "eww") return result;
  const plain = spawnSync(file, ["ww", ...words.slice(1)], options).stdout.split("\n");
  const shown = result.stdout.split("\n").filter((line) => !isSystemProgram(line));
  return { ...result, stdout: [...shown, ...plain.filter(isSystemProgram)].join("\n") };
};

/** macOS hides the environment of these. */
function isSystemProgram(line) {
  try {
    return /\/(sh|dash|bash|sleep)$/.test(readlinkSync(`/proc/${Number.parseInt(line, 10)}/exe`));
  } catch {
    return false;
  }
}

require("node:module").syncBuiltinESMExports();
