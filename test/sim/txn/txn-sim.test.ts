/** The transaction workload is deterministic, passes, and finds the bugs it was made to find. */
import { txnMutants } from "./mutants.ts";
import { runTxnSeed } from "./simulation.ts";
import { workloadTests } from "./workload-tests.ts";

workloadTests({
  run: runTxnSeed,
  done: ({ attempts }) => attempts,
  first: 50_000,
  budget: 300,
  mutants: txnMutants,
  hints: { "marker dropped early": 50_105, "staging discarded without asking": 50_170 },
});
