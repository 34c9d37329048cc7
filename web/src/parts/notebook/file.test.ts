import { expect, test } from "vitest";
import { cellsOf } from "./file";

test("a notebook may have the infinite numbers of Python", () => {
  const cell = String.raw`{"source": "a \"NaN\" \\", "metadata": {"limits": [-Infinity, NaN]}}`;
  expect(cellsOf(new TextEncoder().encode(`{"nbformat": 4, "cells": [${cell}]}`))).toEqual([
    { source: 'a "NaN" \\', metadata: { limits: ["-Infinity", "NaN"] } },
  ]);
});
