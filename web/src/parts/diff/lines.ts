const CONTEXT = 3;
/** Above this number of pairs of lines, everything between the first and the last change counts as changed. */
const MAX_PAIRS = 4_000_000;

export interface Line {
  mark: "+" | "-" | " ";
  text: string;
  /** The number of the line in the old text, or in the new text for an added line. */
  number: number;
}

/** Returns the changed lines with a few lines around them. Each group belongs to one place of the text. */
export function diffLines(before: string | undefined, after: string | undefined): Line[][] {
  const old = before?.split("\n") ?? [];
  const young = after?.split("\n") ?? [];
  let start = 0;
  while (start < Math.min(old.length, young.length) && old[start] === young[start]) start++;
  let end = 0;
  while (end < Math.min(old.length, young.length) - start && old.at(-1 - end) === young.at(-1 - end)) end++;

  const same = (text: string, i: number): Line => ({ mark: " ", text, number: i + 1 });
  const changed = compare(old.slice(start, old.length - end), young.slice(start, young.length - end), start);
  return group([
    ...old.slice(0, start).map(same),
    ...changed,
    ...old.slice(old.length - end).map((text, i) => same(text, old.length - end + i)),
  ]);
}

/** Finds the longest common subsequence. */
function compare(old: string[], young: string[], offset: number): Line[] {
  const width = young.length + 1;
  const isLarge = old.length * young.length > MAX_PAIRS;
  const common = new Uint32Array(isLarge ? 0 : (old.length + 1) * width);
  const at = (i: number, j: number) => common[i * width + j] ?? 0;
  if (!isLarge) {
    for (let i = old.length - 1; i >= 0; i--) {
      for (let j = young.length - 1; j >= 0; j--) {
        common[i * width + j] = old[i] === young[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
      }
    }
  }
  const lines: Line[] = [];
  let [i, j] = [0, 0];
  while (i < old.length || j < young.length) {
    if (i < old.length && j < young.length && old[i] === young[j] && !isLarge) {
      lines.push({ mark: " ", text: old[i]!, number: offset + i + 1 });
      i++;
      j++;
    } else if (i < old.length && (j === young.length || at(i + 1, j) >= at(i, j + 1))) {
      lines.push({ mark: "-", text: old[i]!, number: offset + ++i });
    } else {
      lines.push({ mark: "+", text: young[j]!, number: offset + ++j });
    }
  }
  return lines;
}

function group(lines: Line[]): Line[][] {
  const groups: Line[][] = [];
  let shownTo = -1;
  lines.forEach(({ mark }, i) => {
    if (mark === " ") return;
    const from = Math.max(i - CONTEXT, shownTo + 1, 0);
    const to = Math.min(i + CONTEXT, lines.length - 1);
    if (from > shownTo + 1 || groups.length === 0) groups.push([]);
    groups.at(-1)!.push(...lines.slice(from, to + 1));
    shownTo = Math.max(shownTo, to);
  });
  return groups;
}
