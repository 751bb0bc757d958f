/** fast-check with the same cases in every run. `FC_SEED=$RANDOM vitest run` tries other ones. */
import * as fc from "fast-check";

fc.configureGlobal({ seed: Number(process.env.FC_SEED ?? 1) });

export { fc };
