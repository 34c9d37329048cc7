import { expect, test } from "vitest";
import type { ArtifactView, Definition, RunDetail } from "../../api/schema";
import { producerOf } from "./producer";

/** Has the fields of a step in the definition and in the run. */
type Sample = Record<string, unknown> & { name: string; builtin?: string };

const input = (expression: string) => `\${{ ${expression} }}`;
const file = (digest: string) => ({ result: { $artifact: { digest: `sha256:${digest}` } } });

function producerOfPromoted(expression: string, ...before: Sample[]) {
  const all: Sample[] = [
    ...before,
    { name: "store_version", program: "store", inputs: { result: input(expression) } },
    { name: "promote", builtin: "promote", inputs: { of: input("store_version.result") } },
  ];
  const nodes = all.map(({ builtin, ...step }) => ({ kind: { step: { ...step, kind: builtin ? { builtin } : {} } } }));
  const steps = all.map((step) => ({ program: step.builtin, ...step }));
  return producerOf({ nodes } as Definition, { steps } as RunDetail, { step: "promote", task: "" } as ArtifactView);
}

test("the promoted result of a search leads to the best trial", () => {
  const best = { name: "best", builtin: "best_trial", inputs: { of: input("train") }, outputs: { trial: 4 } };
  expect(producerOfPromoted("best.result", { name: "train", search: {} }, best)).toEqual({
    step: "train",
    iteration: "4",
  });
});

test.each([
  ["steps.fit.result", "fit"],
  ['{"model": fit.model, "scaler": scale.result}', "fit"],
  ["params.model", "store_version"],
  ["store_version.result", "store_version"],
])("%s leads to %s", (expression, step) => {
  const fit = { name: "fit", inputs: { result: input("scale.result") } };
  expect(producerOfPromoted(expression, { name: "scale" }, fit, { name: "model" }).step).toBe(step);
});

test.each([
  ["skipped", {}, "fit"],
  ["succeeded", file("a"), "fit"],
  ["succeeded", file("b"), "tune"],
  ["succeeded", {}, "chosen"],
])("a choice leads to the chosen step if it is known (%#)", (state, outputs, step) => {
  const inputs = { result: input("tune.result"), otherwise: input("fit.result") };
  const steps = [
    { name: "fit", outputs: file("a") },
    { name: "tune", state, outputs: file("b") },
    { name: "chosen", program: "choice", inputs, outputs },
  ];
  expect(producerOfPromoted("chosen.result", ...steps).step).toBe(step);
});
