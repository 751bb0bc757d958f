// Forwarding

export { deliveryVariables } from "./queue-output.ts";
