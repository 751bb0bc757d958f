/**
 * Handles `node bin/lockd.js` under an outdated Node.js, which cannot exec. A suitable Node.js runs
 * as a child, and the two behave as one process: a signal reaches lockd exactly once, whether sent
 * to the parent alone or to both (as Ctrl-C is); lockd dies with its parent; and the parent exits
 * the way lockd did. A package that has to be built first is started in the same way. This file must
 * parse in any version of Node.js.
 */
const childProcess = require("child_process");
const os = require("os");

const signals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"];

/** Longest gap between a signal reaching the two processes; supervisors signal them in turn. */
const signalApartSecondsMax = 0.25;

/** Runs in the parent. However it exits, the IPC channel to the child closes. */
exports.startNewer = (program) => {
  // The start script has already searched for a newer Node.js and checked each version.
  if (process.env.LOCKD_STARTED_BY) return fail();
  process.env.LOCKD_STARTED_BY = process.execPath;
  const child = childProcess.spawn("/bin/sh", [program].concat(process.argv.slice(2)), {
    stdio: ["inherit", "inherit", "inherit", "ipc"],
  });
  signals.forEach((name) => {
    process.on(name, () => {
      if (child.connected) child.send(name);
    });
  });
  child.on("error", fail);
  child.on("exit", (code, signal) => {
    if (signal === null) process.exit(code);
    signals.forEach((name) => {
      process.removeAllListeners(name);
    });
    process.kill(process.pid, signal);
    // Still alive, so the signal was set to be ignored by whoever started us.
    setTimeout(process.exit, 1000, 128 + os.constants.signals[signal]);
  });
};

function fail() {
  console.error(`lockd needs Node.js 26, this is ${process.version}`);
  console.error("next: install Node.js 26, see https://nodejs.org/en/download");
  process.exit(1);
}

/** Runs in the child, and before it in the scripts that fetch Node.js or build the package. */
exports.followParent = () => {
  delete process.env.LOCKD_STARTED_BY;
  if (process.channel === undefined) return;
  const receivedAt = {};
  // Wraps `emit` because adding a listener would disable the signal's default action.
  const emit = process.emit;
  process.emit = (name, ...details) => {
    if (signals.indexOf(name) !== -1) receivedAt[name] = process.uptime();
    return emit.call(process, name, ...details);
  };
  process.on("message", (name) => {
    const at = process.uptime();
    setTimeout(() => {
      const isReceived = receivedAt[name] > at - signalApartSecondsMax;
      if (!isReceived) process.kill(process.pid, name);
    }, signalApartSecondsMax * 1000);
  });
  process.on("disconnect", () => {
    process.kill(process.pid, "SIGKILL");
  });
  process.channel.unref();
};
