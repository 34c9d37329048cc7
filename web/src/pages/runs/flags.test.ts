import { expect, test } from "vitest";
import { ownFlags } from "./flags";

test("commands are told apart by their own flags", () => {
  const all = ["python a.py --lr 0.1 --bias -1 seed=1", "python a.py --lr 0.1 --bias -2 seed=1 -v", undefined];
  expect(all.map((it) => ownFlags(it, all))).toEqual(["--bias -1", "--bias -2 -v", ""]);
});
