export { runLeasesVariable } from "../../runner/process/process-tree.ts";
