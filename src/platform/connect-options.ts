/** How long lockd's own connections try one address of a name before they try the next. */

/** Node.js 22 and 24 abandon each address but the last after this long, too soon at 300 ms. */
const nodeDefaultMs = 250;

/** The default of Node.js 26. */
const attemptMs = 500;

/** Options of `net.connect`; none if the user has chosen a time, or the program has set one. */
export function connectOptions(): { readonly autoSelectFamilyAttemptTimeout?: number } {
  const net = process.getBuiltinModule("node:net");
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const isChosen =
    net.getDefaultAutoSelectFamilyAttemptTimeout() !== nodeDefaultMs ||
    /autoselection.attempt.timeout/.test(flags);
  return isChosen ? {} : { autoSelectFamilyAttemptTimeout: attemptMs };
}
