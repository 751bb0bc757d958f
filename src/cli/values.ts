// Forwarding

export {
  parseDuration,
  parseSize,
  parseSwitch,
  parseTimeLimit,
  parseWhole,
} from "../platform/values.ts";
