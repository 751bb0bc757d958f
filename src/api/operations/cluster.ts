/** The calls of membership, election and registry. Standbys serve them too. */

import type { Permission } from "../access.ts";
import type * as api from "../cluster.ts";
import * as is from "./fields.ts";
import { clusterStatus, config, name } from "./islands.ts";
import { type AnyPlainOperation, type Operation, plainOperations } from "./operation.ts";
import { betweenServers, coordinatorPermissions, operatorPermissions } from "./transactions.ts";

export const asServer = (): readonly Permission[] => [{ role: "server" }, ...operatorPermissions()];

const writing = { ...betweenServers, standby: true } as const;
const reading = {
  method: "GET",
  methods: ["GET"],
  access: coordinatorPermissions,
  changes: false,
  standby: true,
  routine: true,
  request: {},
} as const;

const updatedAtMs = {
  ...is.optionalMilliseconds,
  wire: "updated_at_unix",
  omitEmpty: true,
} as const;
const members: is.Fields<api.Members> = { endpoints: is.texts, updatedAtMs };
const backend: is.Fields<api.Backend> = { backendHash: is.text, ...members };

const leader: is.Fields<api.LeaderInfo> = {
  leaderId: { ...is.optionalText, omitEmpty: true },
  leaderEndpoint: { ...is.optionalText, omitEmpty: true },
  term: { ...is.optionalInteger, omitEmpty: true },
  expiresAtMs: { ...is.optionalMilliseconds, wire: "expires_at", omitEmpty: true },
};
const grant: is.Fields<api.LeaderGrant> = { granted: is.yes, renewed: is.optionalYes, ...leader };
const holder = { leaderId: is.text, term: is.required(is.decimal) };

function registryCall(
  verb: "register" | "unregister",
): Operation<api.RegisterRequest, api.Backend> {
  return {
    ...writing,
    name: `tc.rm.${verb}`,
    path: `/v1/tc/rm/${verb}`,
    access: asServer,
    request: {
      backendHash: is.text,
      endpoint: is.text,
      replicate: is.inHeader("X-Lockd-TC-Replicate"),
    },
    response: backend,
  };
}

export const clusterCalls = plainOperations("cluster", {
  announce: {
    ...writing,
    name: "tc.cluster.announce",
    path: "/v1/tc/cluster/announce",
    access: asServer,
    request: {
      selfEndpoint: is.text,
      backendHash: is.optionalText,
      storeId: is.optionalText,
    },
    response: {
      ...members,
      expiresAtMs: { ...updatedAtMs, wire: "expires_at_unix" },
      config,
      name,
      islands: { ...clusterStatus.islands, optional: true },
      presented: is.optionalTexts,
      holdsCa: is.optionalFlag,
      revoked: is.optionalTexts,
    },
  },

  revoke: {
    ...writing,
    name: "tc.cluster.revoke",
    path: "/v1/tc/cluster/revoke",
    administrative: true,
    access: operatorPermissions,
    request: { backendHash: is.optionalText, name: is.optionalText, serials: is.texts },
    response: { revoked: is.texts },
  },

  leave: {
    ...writing,
    name: "tc.cluster.leave",
    path: "/v1/tc/cluster/leave",
    administrative: ({ fanout }) => fanout?.trim() !== "1",
    access: asServer,
    request: { fanout: is.inHeader("X-Lockd-TC-Leave-Fanout") },
    response: members,
  },

  members: {
    ...reading,
    name: "tc.cluster.list",
    path: "/v1/tc/cluster/list",
    response: { ...members, ...clusterStatus },
  },

  leader: {
    ...reading,
    name: "tc.leader",
    path: "/v1/tc/leader",
    response: leader,
  },

  acquireLead: {
    ...writing,
    name: "tc.lease.acquire",
    path: "/v1/tc/lease/acquire",
    access: operatorPermissions,
    request: {
      candidateId: is.text,
      candidateEndpoint: is.text,
      term: is.required(is.decimal),
      ttlMs: is.integer,
    },
    response: grant,
  },

  renewLead: {
    ...writing,
    name: "tc.lease.renew",
    path: "/v1/tc/lease/renew",
    access: operatorPermissions,
    request: { ...holder, ttlMs: is.integer },
    response: grant,
  },

  releaseLead: {
    ...writing,
    name: "tc.lease.release",
    path: "/v1/tc/lease/release",
    access: operatorPermissions,
    request: holder,
    response: { released: is.yes },
  },

  register: registryCall("register"),
  unregister: registryCall("unregister"),

  registry: {
    ...reading,
    name: "tc.rm.list",
    path: "/v1/tc/rm/list",
    response: { backends: is.listOf(backend), updatedAtMs },
  },
}) satisfies Record<keyof api.Cluster, AnyPlainOperation>;
