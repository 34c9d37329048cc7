import { expect, test } from "vitest";
import { Merged } from "./merge";
import { screenOf } from "./terminal";

test("streams are merged by their turns, and later bytes are appended", async () => {
  const log = { stdout: "a\nc\n", stderr: "B\n", order: "o2\ne2\n" };
  const merged = new Merged((stream, offset) => {
    const bytes = new TextEncoder().encode(log[stream].slice(offset, offset + 3));
    return Promise.resolve({ bytes, next: offset + bytes.length, isLast: bytes.length < 3, missing: 0 });
  });
  await merged.update();
  expect(new TextDecoder().decode(merged.bytes)).toBe("a\nB\nc\n");
  Object.assign(log, { stdout: "a\nc\nd\nf\n", stderr: "B\nE\n", order: "o2\ne2\no6\ne4\n" });
  await Promise.all([merged.update(), merged.update()]);
  expect(new TextDecoder().decode(merged.bytes)).toBe("a\nB\nc\nd\nE\nf\n");
  expect([merged.positionOf("stderr", 2), merged.offsetAt("stdout", 8), merged.offsetAt("stderr", 8)]).toEqual([
    8, 6, 2,
  ]);
});

test("a printed line does not continue a progress bar", async () => {
  const log = { stdout: "loss\n", stderr: "\r1/2\r2/2", order: "e4\no5\n" };
  const merged = new Merged((stream) => {
    const bytes = new TextEncoder().encode(log[stream]);
    return Promise.resolve({ bytes, next: bytes.length, isLast: true, missing: 0 });
  });
  await merged.update();
  expect(screenOf(new TextDecoder().decode(merged.bytes))).toEqual(["1/2", "loss", "2/2"]);
});
