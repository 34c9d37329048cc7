import { expect, test } from "vitest";
import { errorLine, formatArguments } from "./format";

test("a program shows its command line and its data", () => {
  const workdir = {
    data: { "data/raw": "linked_data_0" },
    keep: [],
    checkpoint: null,
    in_place: null,
    needs_files: false,
  };
  const step = { name: "fit", workdir, kind: { command: { script: { argv: ["fit.sh", "--lr=${{ call.word }}"] } } } };
  expect(formatArguments({ earlier_files: [], linked_data_0: 1, word: 3 }, step)).toBe("fit.sh --lr=3, data/raw=1");
});

test("a warning is not the cause of a failure", () => {
  expect(errorLine("exit status 1\na.py:3: UserWarning: slow\na.py:9: KeyError: 'x'\n")).toBe("KeyError: 'x'");
  expect(errorLine("exit status 1\na.py:9: KeyError: 'x'\nTraceback")).toBe("KeyError: 'x'");
});
