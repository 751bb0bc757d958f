import { expect, test } from "vitest";
import { githubEnvLines, isEvaluated } from "../../../src/cli/output/eval-output.ts";
import { readGithubEnv } from "../../support/github-env.ts";
import { fc } from "../../support/seeded-fc.ts";

test("any value arrives unchanged, and sets no other variable", async () => {
  const unit = fc.constantFrom("\n", "\r", "END", "_", "<<", "=", "B", '"', " ", "\u2028");
  await fc.assert(
    fc.property(fc.string({ unit }), (value) => {
      const text = githubEnvLines([["A", value], ["N", 7], ["UNSET"]]);
      expect(readGithubEnv(text)).toEqual({ A: value, N: "7", UNSET: "" });
    }),
    { examples: [["a\nEND\nB=1\nEND_\n"]] },
  );
});

test("a failure prints no line for a shell into the file", () => {
  expect(isEvaluated("acquire", ["k", "--output", "github-env"])).toBe(false);
});
