/** What lockd uses of `pg`. The build bundles this file by itself. */
export { Client, Pool, Query } from "pg";
