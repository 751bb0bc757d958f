// The pool alone loads in a third of the time of all of undici, but this path has no types.
declare module "undici/lib/dispatcher/pool.js" {
  import type { Pool } from "undici";

  const pool: typeof Pool;
  export default pool;
}
