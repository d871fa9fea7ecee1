/** Where a client connects to, and how it authenticates. */

import { X509Certificate, createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";

export interface ClientOptions {
  /** The nodes, as HOST:PORT. Default: `COORD_ENDPOINTS`. */
  endpoints?: string | readonly string[] | undefined;
  /** A token of the cluster, or a JWT. It turns on TLS. Default: `COORD_TOKEN`. */
  token?: string | undefined;
  /** The path of a credentials file. Default: `COORD_CREDENTIALS`. */
  credentials?: string | undefined;
  /** PEM texts. `ca` is not needed with a token of the cluster, which identifies the CA. */
  tls?: { ca?: string | Buffer; cert?: string | Buffer; key?: string | Buffer; serverName?: string } | undefined;
  /** Default: `COORD_NAMESPACE`. */
  namespace?: string | undefined;
  /** How long a request is retried. Default: 30,000. */
  timeoutMs?: number | undefined;
}

/** The options after defaults are applied. It is plain data, so a thread can receive it. */
export interface Access {
  endpoints: string[];
  token: string;
  namespace: string;
  tls: { ca: string; cert: string; key: string; serverName: string } | undefined;
}

const ASSIGNMENT = /^\s*(\w+)\s*=\s*(?:"""\n?([^]*?)"""|'''\n?([^]*?)'''|("(?:[^"\\\n]|\\.)*")|'(.*?)')/gm;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/** Reads a credentials file, which is TOML with only strings in it. */
function readCredentials(path: string): Partial<Record<string, string>> {
  if (process.platform !== "win32" && statSync(path).mode & 0o007) {
    throw new Error(`the credentials file ${path} is accessible to other users: run chmod 600 on it`);
  }
  const values: Record<string, string> = {};
  for (const [, name = "", long, literal, quoted, short] of readFileSync(path, "utf8").matchAll(ASSIGNMENT)) {
    values[name] = long ?? literal ?? short ?? (JSON.parse(quoted ?? "") as string);
  }
  return values;
}

export function accessOf(options: ClientOptions): Access {
  const variable = (name: string) => process.env[`COORD_${name}`]?.trim() || undefined;
  const path = options.credentials ?? variable("CREDENTIALS");
  const file = path ? readCredentials(path) : {};
  const given = options.endpoints ?? variable("ENDPOINTS") ?? file.endpoints ?? [];
  const endpoints = (typeof given === "string" ? given.split(",") : given).map((one) => one.trim()).filter(Boolean);
  if (!endpoints.length) throw new TypeError("no endpoints were given: pass `endpoints`, or set COORD_ENDPOINTS");
  const malformed = endpoints.find((one) => !/^(\[[\w:.%]+\]|[^\s:/[\]]+):\d{1,5}$/.test(one));
  if (malformed) throw new TypeError(`endpoint ${JSON.stringify(malformed)} is not HOST:PORT`);
  const token = (options.token ?? variable("TOKEN") ?? file.token ?? "").trim();
  if (/[^ -~]/.test(token)) throw new TypeError("the token contains an invalid character: copy it again");
  const tls = {
    ca: options.tls?.ca?.toString() ?? file.roots ?? "",
    cert: options.tls?.cert?.toString() ?? file.certificate ?? "",
    key: options.tls?.key?.toString() ?? file.key ?? "",
    serverName: options.tls?.serverName ?? file.server_name ?? "node.coord.internal",
  };
  const namespace = options.namespace ?? variable("NAMESPACE") ?? file.namespace ?? "";
  return { endpoints, token, namespace, tls: token || options.tls || tls.ca || tls.cert ? tls : undefined };
}

/** Returns the fingerprint of the CA in a token of the cluster, or "". */
export function fingerprintIn(token: string): string {
  const [kind, fingerprint = ""] = token.split(".");
  return kind === "coord" ? fingerprint : "";
}

/** Returns the certificate of a bundle that has a fingerprint. */
export function certificateWith(fingerprint: string, bundle: string): string | undefined {
  return bundle.match(CERTIFICATE)?.find((pem) => {
    const hash = createHash("sha256").update(new X509Certificate(pem).raw).digest();
    return hash.subarray(0, 16).toString("base64url") === fingerprint;
  });
}
