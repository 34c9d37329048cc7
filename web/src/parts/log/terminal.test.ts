import { expect, test } from "vitest";
import { screenOf } from "./terminal";

test("a bar shows its last state", () => {
  expect(screenOf("\r  0%|  |\r 50%|█ |\r100%|██|\r\ndone\n")).toEqual(["100%|██|", "done", ""]);
  expect(screenOf("1/2 [=>.]\b\b\b\b\b\b\b\b\b2/2 [===]")).toEqual(["2/2 [===]"]);
});

test("a shorter text covers only its own length, unless the line is erased", () => {
  expect(screenOf("loading\rOK\nloading\r\x1b[KOK\nloading\x1b[2K\x1b[1GOK")).toEqual(["OKading", "OK", "OK"]);
});

test("nested bars have one line each", () => {
  const inner = (text: string) => `\n\r${text}\x1b[A`;
  const running = `\repoch 0${inner("batch 0")}${inner("batch 1")}\repoch 1${inner("batch 2")}`;
  expect(screenOf(running)).toEqual(["epoch 1", "batch 2"]);
  expect(screenOf(`${running}${inner("       ")}\repoch 2\ndone`)).toEqual(["epoch 2", "done"]);
});

test("colors and links leave their text, and no command removes earlier lines", () => {
  expect(screenOf("a\n\x1b[2J\x1b[H\x1b[1;31mb\x1b(B\x1b[m \x1b]8;;http://x\x1b\\c\x1b]8;;\x1b\\\x1b[?25h")).toEqual([
    "a",
    "b c",
  ]);
});
