export { abandonedDirectories } from "../../runner/work/payload-directories.ts";
