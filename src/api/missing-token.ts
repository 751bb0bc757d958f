import { failure, type LockdApiError } from "./errors.ts";

/** lockd's own clients always send the token, so the advice is for those who write HTTP by hand. */
export function missingToken(couldBePublic = false): LockdApiError {
  const orPublic = couldBePublic ? ", or add public=1 to read what is committed" : "";
  const advice = `over HTTP, send the header X-Fencing-Token${orPublic}`;
  return failure("missing_fencing_token", `no fencing token given; ${advice}`);
}
