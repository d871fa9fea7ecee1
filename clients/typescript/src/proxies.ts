/**
 * Which connections go through an HTTP proxy, by the rules of docs/reference/connections.md.
 * grpc-js would use a proxy even for loopback, and reads the exceptions differently.
 */

import { BlockList, isIP } from "node:net";
import { unescape } from "node:querystring";

export interface Proxy {
  /** HOST:PORT */
  address: string;
  /** The environment variable that names it. */
  variable: string;
  /** "user:password", or empty. */
  login: string;
}

// The first variable that is set counts, even if it is empty.
const PROXY_VARIABLES = ["grpc_proxy", "https_proxy", "http_proxy"];
const BYPASS_VARIABLES = ["no_grpc_proxy", "no_proxy", "NO_PROXY"];
const ADDRESS_PROXY = "GRPC_ADDRESS_HTTP_PROXY";
const LOOPBACK_RANGES = ["127.0.0.0/8", "0.0.0.0", "::1", "::"];

/** Returns the proxy through which a client reaches the node at HOST:PORT. */
export function proxyFor(address: string, env = process.env): Proxy | undefined {
  const colon = address.lastIndexOf(":");
  const [host, port] = [unbracketed(address.slice(0, colon)).toLowerCase(), address.slice(colon)];
  if (/(^|\.)localhost\.?$/.test(host) || LOOPBACK_RANGES.some((range) => isInRange(host, range))) return undefined;
  const firstSet = (names: string[]) => names.find((name) => env[name] !== undefined) ?? "";
  const isListedIn = (variable: string) =>
    (env[variable]?.toLowerCase().match(/[^\s,]+/g) ?? []).some((entry) => {
      const hasPort = entry.endsWith(port) && !isIP(entry);
      const name = unbracketed(hasPort ? entry.slice(0, -port.length) : entry);
      return name !== "" && (host.endsWith(name.replace(/^\*/, "")) || isInRange(host, name));
    });
  const variable = firstSet(PROXY_VARIABLES);
  const proxy = parse(env[variable] ?? "", variable);
  if (proxy && !isListedIn(firstSet(BYPASS_VARIABLES))) return proxy;
  if (!isListedIn(`${ADDRESS_PROXY}_ENABLED_ADDRESSES`)) return undefined;
  return parse(`http://${env[ADDRESS_PROXY] ?? ""}`, ADDRESS_PROXY);
}

function unbracketed(host: string): string {
  return host.replace(/^\[|\]$/g, "");
}

function isInRange(host: string, range: string): boolean {
  const [network = "", prefix] = range.split("/");
  const familyOf = (ip: string) => (isIP(ip) === 4 ? "ipv4" : "ipv6");
  const maxBits = isIP(network) === 4 ? 32 : 128;
  const bits = prefix === undefined ? maxBits : /^\d+$/.test(prefix) ? Number(prefix) : Infinity;
  if (!isIP(host) || !isIP(network) || bits > maxBits) return false;
  const list = new BlockList();
  list.addSubnet(network, bits, familyOf(network));
  return list.check(host, familyOf(host));
}

/** Like gRPC, ignores a URL whose scheme is not http. */
function parse(url: string, variable: string): Proxy | undefined {
  const parsed = URL.parse(url);
  if (parsed?.protocol !== "http:") return undefined;
  const { hostname, port, username, password } = parsed;
  const login = unescape(password ? `${username}:${password}` : username);
  return { address: `${hostname}:${port || 80}`, variable, login };
}
