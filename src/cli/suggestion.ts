/** Names that other tools use for lockd's commands. */
const otherNames: Readonly<Record<string, string>> = {
  acquire: "lock",
  dequeue: "pop pull receive",
  dev: "try",
  enqueue: "send push publish",
  get: "cat read",
  keepalive: "renew",
  query: "find search",
  release: "unlock",
  remove: "delete rm",
  run: "exec",
  serve: "server start",
  status: "show who",
  "top --once": "ls list ps keys",
  tui: "dashboard ui",
  "txn begin": "begin transaction",
  "txn commit": "commit",
  "txn rollback": "rollback",
  update: "put write",
  work: "consume worker",
};

/** Suggests a command for an unknown one: by synonym, else by closest spelling. */
export function commandFor(typed: readonly string[], known: readonly string[]): string | undefined {
  const [first = ""] = typed;
  const entries = Object.entries(otherNames);
  const [meant] = entries.find(([, names]) => names.split(" ").includes(first)) ?? [];
  if (meant !== undefined) return meant;
  const whole = nearest(typed.join(" "), known);
  // After a topic, suggest only commands of that topic.
  const isTopic = known.some((command) => command.startsWith(`${first} `));
  return whole ?? (isTopic ? undefined : nearest(first, known));
}

/** The nearest known word to a mistyped one, or undefined when none is near. */
export function nearest(word: string, known: readonly string[]): string | undefined {
  let best: string | undefined;
  // In a word of three letters, two edits make a different word.
  const distanceMax = word.length <= 3 ? 1 : Math.max(2, Math.floor(word.length / 3));
  let bestDistance = distanceMax + 1;
  for (const candidate of known) {
    const distance = editDistance(word, candidate);
    // Typos rarely hit the first letter: with two edits and another initial, it is another word.
    if (distance > 1 && initial(word) !== initial(candidate)) continue;
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

function initial(word: string): string {
  return word.replace(/^-+/, "").slice(0, 1);
}

/** Counts insertions, deletions, substitutions and transpositions of adjacent characters. */
function editDistance(a: string, b: string): number {
  const width = b.length + 1;
  const cell = (row: number, column: number): number => table[row * width + column] ?? 0;
  const table: number[] = new Array((a.length + 1) * width).fill(0);
  for (let row = 0; row <= a.length; row += 1) {
    for (let column = 0; column <= b.length; column += 1) {
      if (row === 0 || column === 0) {
        table[row * width + column] = row + column;
        continue;
      }
      const same = a[row - 1] === b[column - 1];
      let cost = Math.min(
        cell(row - 1, column) + 1,
        cell(row, column - 1) + 1,
        cell(row - 1, column - 1) + (same ? 0 : 1),
      );
      const swapped = a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1];
      if (row > 1 && column > 1 && swapped) cost = Math.min(cost, cell(row - 2, column - 2) + 1);
      table[row * width + column] = cost;
    }
  }
  return cell(a.length, b.length);
}
