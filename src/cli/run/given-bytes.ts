export { exactWords, refuseBytes } from "../../runner/process/raw-bytes.ts";
