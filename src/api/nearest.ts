/** The nearest known word to a mistyped one, or undefined when none is near. */
export function nearest(
  word: string,
  known: readonly string[],
  // In a word of three letters, two edits make a different word.
  distanceMax = word.length <= 3 ? 1 : Math.max(2, Math.floor(word.length / 3)),
): string | undefined {
  let best: string | undefined;
  let bestDistance = distanceMax + 1;
  for (const candidate of known) {
    // The distance is at least this. Computing it for a long text would take seconds.
    if (Math.abs(word.length - candidate.length) > distanceMax) continue;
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

/** The key of the entry whose value, a list separated by spaces, has `word`. */
export function entryFor(
  word: string,
  table: Readonly<Record<string, string>>,
): string | undefined {
  return Object.entries(table).find(([, words]) => words.split(" ").includes(word))?.[0];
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
