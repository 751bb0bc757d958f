/** The one call that needs no issued certificate. It is not part of `Lockd`. */
import type { Enrolment, EnrolRequest } from "../enrolment.ts";
import * as is from "./fields.ts";
import { name as islandName } from "./islands.ts";
import type { Operation } from "./operation.ts";

const enrol: Operation<EnrolRequest, Enrolment> = {
  name: "tc.enroll",
  path: "/v1/tc/enroll",
  administrative: true,
  methods: ["POST"],
  access: () => [],
  changes: true,
  standby: true,
  bodyBytesMax: 8 * 1024,
  request: {
    publicKey: is.optionalText,
    tcPublicKey: is.optionalText,
    self: is.optionalText,
    expectedName: is.optionalText,
  },
  response: {
    name: { ...is.text, logged: true },
    rights: { ...is.text, logged: true },
    ca: is.text,
    certificate: is.text,
    tcCertificate: is.optionalText,
    inviterName: is.optionalText,
    inviterEndpoint: is.text,
    servers: is.listOf({ name: is.optionalText, endpoint: is.text }),
    witness: is.optionalText,
    formerIsland: islandName,
    revoked: is.texts,
  },
};

export const enrolmentCalls = { enrol };
