// Forwarding
export {
  listItems,
  parseDuration,
  parseSize,
  parseSwitch,
  parseTimeLimit,
  parseTtlSeconds,
  parseWhole,
} from "../platform/values.ts";
