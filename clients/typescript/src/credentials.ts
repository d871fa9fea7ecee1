/** Where a client connects to, and how it authenticates. */

import { X509Certificate, createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { type TomlError, parse } from "smol-toml";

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

const PEM_SETTINGS = ["roots", "certificate", "key"];
const SETTINGS = ["token", ...PEM_SETTINGS, "server_name", "namespace", "endpoints"];
const MAX_FILE_BYTES = 256 << 10;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/** Decodes UTF-8 or UTF-16, which a byte order mark or the zero byte of an ASCII character reveals. */
function textOf(data: Buffer): string | undefined {
  const isBigEndian = data[0] === 0xfe || data[0] === 0;
  const encoding = isBigEndian || data[0] === 0xff || data[1] === 0 ? "utf-16le" : "utf-8";
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(isBigEndian ? data.swap16() : data);
    return text.includes("\0") ? undefined : text.replace(/^\uFEFF+/, "").replace(/\r\n?/g, "\n");
  } catch {
    return undefined;
  }
}

/** Reads a credentials file by the rules of the command line. Errors never quote a value, which may be secret. */
function readCredentials(path: string): Partial<Record<string, string>> {
  const invalid = (problem: string) => new Error(`the credentials file ${path} ${problem}`);
  const { mode, size } = statSync(path);
  if (process.platform !== "win32" && mode & 0o007) throw invalid("is accessible to other users: run chmod 600 on it");
  if (size > MAX_FILE_BYTES) throw invalid("is larger than 256 KiB: check the path");
  const text = textOf(readFileSync(path));
  if (text === undefined) throw invalid("is neither UTF-8 nor UTF-16: save it as UTF-8");
  let values: Record<string, unknown>;
  try {
    values = parse(text);
  } catch (error) {
    const { line, column } = error as TomlError;
    throw invalid(`is not valid TOML (line ${line}, column ${column}): write each setting once, as name = "value"`);
  }
  for (const [name, value] of Object.entries(values)) {
    if (!SETTINGS.includes(name)) throw invalid(`has an unknown setting "${name}": use ${SETTINGS.join(", ")}`);
    if (typeof value !== "string") throw invalid(`is invalid: ${name} must be a quoted string`);
    if (PEM_SETTINGS.includes(name) && !value.includes("-----BEGIN")) {
      throw invalid(`is invalid: ${name} must be PEM text, beginning with -----BEGIN`);
    }
  }
  return values as Record<string, string>;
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
