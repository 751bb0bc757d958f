// Forwarding
export { passwdHome } from "../platform/home-directory.ts";
