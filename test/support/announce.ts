/** Says why a test is silent for long. Vitest would hold back what goes to `console`. */
export function announceInstallation(what: string): void {
  process.stderr.write(`installing ${what}; this can take minutes\n`);
}
