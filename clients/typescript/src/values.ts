/** Values as they are stored. Whatever JSON would silently change is rejected. */

import { createHash } from "node:crypto";
import { PermanentError } from "./errors.js";

export const EMPTY: Buffer = Buffer.alloc(0);
const MAX_DEPTH = 200;
const BYTES_MARK = Buffer.from([0]);
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Returns the path and the type of the first part that is not JSON, or "". */
function problemIn(value: unknown, depth: number): string {
  if (value === null || typeof value === "string" || typeof value === "boolean") return "";
  if (typeof value === "number") return Number.isFinite(value) ? "" : ` is ${value}`;
  if (typeof value !== "object") return value === undefined ? " is undefined" : ` is a ${typeof value}`;
  if (depth > MAX_DEPTH) return " is circular or nested too deeply";
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      const problem = problemIn(value[index], depth + 1);
      if (problem) return depth < 8 ? `[${index}]${problem}` : problem;
    }
    return "";
  }
  const prototype = Object.getPrototypeOf(value) as { constructor?: { name: string } } | null;
  if (prototype && Object.getPrototypeOf(prototype))
    return ` is an instance of ${prototype.constructor?.name ?? "a class"}`;
  for (const [key, one] of Object.entries(value)) {
    const problem = one === undefined ? "" : problemIn(one, depth + 1);
    if (problem) return depth < 8 ? `.${key}${problem}` : problem;
  }
  return "";
}

/** Encodes an input, a result or a signal. `undefined` becomes `null`. */
export function toJson(value: unknown, what: string): Buffer {
  const problem = problemIn(value ?? null, 0);
  if (problem) {
    throw new PermanentError(
      `${what} is not JSON: value${problem}. Convert it to strings, finite numbers, arrays and plain objects`,
    );
  }
  return Buffer.from(JSON.stringify(value ?? null));
}

export function fromJson(data: Buffer, what: string): unknown {
  const text = data.toString() || "null";
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new PermanentError(`${what} is not JSON, which is all that the TypeScript SDK reads`);
  }
  if (/\d{16}/.test(text)) {
    for (const [token] of text.matchAll(STRING_OR_NUMBER)) {
      if (/^-?\d{16,}$/.test(token) && String(Number(token)) !== token) {
        throw new PermanentError(`${what} contains ${token}, which JavaScript would round. Send it as a string`);
      }
    }
  }
  return value;
}

/** Encodes an outcome or an argument of a step, which may also be `undefined` or bytes. */
export function toOutcome(value: unknown, what: string): Buffer {
  if (value === undefined) return EMPTY;
  return value instanceof Uint8Array ? Buffer.concat([BYTES_MARK, value]) : toJson(value, what);
}

export function fromOutcome(data: Buffer): unknown {
  if (!data.length) return undefined;
  return data[0] === 0 ? Buffer.from(data.subarray(1)) : JSON.parse(data.toString());
}

export function digest(parts: (string | Buffer)[], characters = 16): string {
  const hash = createHash("sha256");
  for (const part of parts) hash.update(`${part.length}:`).update(part);
  return hash.digest("hex").slice(0, characters);
}

/** Rejects unknown options, since a misspelled one could drop a fence, a role or an idempotency key. */
export function checkOptions(options: object, known: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option "${unknown}": use one of ${known.join(", ")}`);
}

/** Returns a duration in whole milliseconds. */
export function duration(ms: number, what: string): number {
  if (!Number.isFinite(ms)) throw new TypeError(`${what} must be a finite number of milliseconds, but is ${ms}`);
  return Math.max(0, Math.ceil(ms));
}

/** Converts an option for a 64-bit field of a request. */
export function uint64(value: number | undefined, what: string): bigint {
  const number = Number(value ?? 0);
  if (Number.isSafeInteger(number) && number >= 0) return BigInt(number);
  throw new RangeError(`${what} must be a whole number that is not negative, but is ${value}`);
}
