// Forwarding

export { connectPeer } from "../connection/cluster-servers.ts";
