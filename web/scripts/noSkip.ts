import type { Reporter, TestModule } from "vitest/node";

/** Fails the run of vitest if a test was skipped. Unit tests need no other program, so each one can run everywhere. */
export default class NoSkip implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    for (const test of modules.flatMap((module) => [...module.children.allTests("skipped")])) {
      console.error(`cannot pass: the test "${test.fullName}" was skipped; let it run, or delete it`);
      process.exitCode = 1;
    }
  }
}
