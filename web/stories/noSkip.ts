import type { FullResult, Reporter, TestCase, TestResult } from "@playwright/test/reporter";

/** Prints why a story was skipped. In `cargo xtask test`, a skipped story fails the run. */
export default class NoSkip implements Reporter {
  private hasSkipped = false;

  onTestEnd(test: TestCase, result: TestResult): void {
    if (result.status !== "skipped") return;
    this.hasSkipped = true;
    const reason = test.annotations.find((annotation) => annotation.description)?.description;
    console.log(`SKIPPED ${test.title}: ${reason ?? "the story gives no reason"}`);
  }

  onEnd(): Promise<Pick<FullResult, "status"> | undefined> {
    return Promise.resolve(this.hasSkipped && process.env.MESON_TEST_NO_SKIP ? { status: "failed" } : undefined);
  }
}
