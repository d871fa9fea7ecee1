/**
 * A Protocol Buffers codec for the few field types that the SDK uses.
 *
 * A message is declared once, and its TypeScript type follows from the declaration. Identifiers and
 * tokens are `bigint`, so all 64 bits survive. Sizes and durations are `number`.
 */

interface Scalars {
  string: string;
  bytes: Buffer;
  bool: boolean;
  uint: number;
  sint: number;
  big: bigint;
  map: Record<string, string>;
}

/** An `optional` field is sent even if it is zero, and is undefined if it was not received. */
type Field = readonly [number, keyof Scalars | Message, ("repeated" | "optional")?];
type Fields = Record<string, Field>;

type Received<F extends Field> = F[1] extends keyof Scalars ? Scalars[F[1]] : Decoded<F[1]>;
type Sent<F extends Field> = F[1] extends keyof Scalars ? Scalars[F[1]] : Init<F[1]>;

export type Decoded<M> = M extends { fields: infer S extends Fields }
  ? {
      -readonly [K in keyof S]: S[K][2] extends "repeated"
        ? Received<S[K]>[]
        : S[K][2] extends "optional"
          ? Received<S[K]> | undefined
          : S[K][1] extends keyof Scalars
            ? Received<S[K]>
            : Received<S[K]> | undefined;
    }
  : never;

export type Init<M> = M extends { fields: infer S extends Fields }
  ? { [K in keyof S]?: (S[K][2] extends "repeated" ? Sent<S[K]>[] : Sent<S[K]>) | undefined }
  : never;

export interface Message<S extends Fields = Fields> {
  fields: S;
  list: [string, Field][];
  byNumber: Map<number, [string, Field]>;
}

export const EMPTY: Buffer = Buffer.alloc(0);
const DEFAULTS = { string: "", bytes: EMPTY, bool: false, uint: 0, sint: 0, big: 0n };
const VARINT = 0;
const FIXED64 = 1;
const DELIMITED = 2;

export function message<const S extends Fields>(fields: S): Message<S> {
  const list = Object.entries(fields);
  return { fields, list, byNumber: new Map(list.map((one) => [one[1][0], one])) };
}

const MapEntry = message({ key: [1, "string"], value: [2, "string"] });

class Writer {
  buffer = Buffer.allocUnsafe(512);
  at = 0;

  reserve(bytes: number): void {
    if (this.at + bytes <= this.buffer.length) return;
    const larger = Buffer.allocUnsafe(2 * this.at + bytes + 64);
    this.buffer.copy(larger, 0, 0, this.at);
    this.buffer = larger;
  }

  varint(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new RangeError(`expected a whole number that is not negative, but got ${value}`);
    }
    this.reserve(10);
    for (; value > 127; value = Math.floor(value / 128)) this.buffer[this.at++] = (value % 128) + 128;
    this.buffer[this.at++] = value;
  }

  big(value: bigint): void {
    for (; value > 0xffffffffn; value >>= 7n) {
      this.reserve(1);
      this.buffer[this.at++] = Number(value & 127n) + 128;
    }
    this.varint(Number(value));
  }

  message(type: Message, values: Record<string, unknown>): void {
    for (const [name, field] of type.list) {
      const value = values[name];
      if (value === undefined) continue;
      if (field[2] === "repeated") for (const one of value as unknown[]) this.field(field, one);
      else if (value || field[2]) this.field(field, value);
    }
  }

  field([number, type]: Field, value: unknown): void {
    if (type === "map") {
      for (const [key, text] of Object.entries(value as object)) {
        this.field([number, MapEntry], { key, value: text as unknown });
      }
    } else if (type === "string" || type === "bytes") {
      const size = Buffer.byteLength(value as string | Buffer);
      this.varint(number * 8 + DELIMITED);
      this.varint(size);
      this.reserve(size);
      if (typeof value === "string") this.buffer.write(value, this.at);
      else this.buffer.set(value as Buffer, this.at);
      this.at += size;
    } else if (typeof type === "string") {
      this.varint(number * 8 + VARINT);
      if (type === "big") this.big(value as bigint);
      else if (type === "sint") this.varint(2 * Math.abs(value as number) - Number((value as number) < 0));
      else this.varint(Number(value));
    } else {
      // The length precedes the content. One byte is set aside, and longer content is moved.
      this.varint(number * 8 + DELIMITED);
      this.varint(0);
      const start = this.at;
      this.message(type, value as Record<string, unknown>);
      const size = this.at - start;
      const extra = size < 128 ? 0 : Math.floor((31 - Math.clz32(size)) / 7);
      this.reserve(extra + 10);
      if (extra) this.buffer.copyWithin(start + extra, start, this.at);
      this.at = start - 1;
      this.varint(size);
      this.at += size;
    }
  }
}

class Reader {
  at = 0;
  constructor(readonly buffer: Buffer) {}

  varint(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.buffer[this.at++];
      if (byte === undefined) throw new RangeError("the message is truncated");
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  }

  big(): bigint {
    const start = this.at;
    const rounded = this.varint();
    if (Number.isSafeInteger(rounded)) return BigInt(rounded);
    const bytes = this.buffer.subarray(start, this.at);
    return bytes.reduceRight((sum, byte) => (sum << 7n) + BigInt(byte & 127), 0n);
  }

  message(type: Message, end: number): Record<string, unknown> {
    const values: Record<string, unknown> = {};
    for (const [name, [, kind, label]] of type.list) {
      if (label) values[name] = label === "repeated" ? [] : undefined;
      else values[name] = kind === "map" ? {} : typeof kind === "string" ? DEFAULTS[kind] : undefined;
    }
    while (this.at < end) {
      const tag = this.varint();
      const known = type.byNumber.get(tag >>> 3);
      if (!known) {
        const wireType = tag & 7;
        const size = wireType === VARINT || wireType === DELIMITED ? this.varint() : 0;
        if (wireType !== VARINT) this.at += wireType === DELIMITED ? size : wireType === FIXED64 ? 8 : 4;
        continue;
      }
      const [name, [, kind, label]] = known;
      const value = this.value(kind);
      if (kind === "map") Object.assign(values[name] as object, value);
      else if (label === "repeated") (values[name] as unknown[]).push(value);
      else values[name] = value;
    }
    return values;
  }

  value(type: Field[1]): unknown {
    if (type === "big") return this.big();
    const number = this.varint();
    if (type === "uint") return number;
    if (type === "bool") return number !== 0;
    if (type === "sint") return number % 2 ? -(number + 1) / 2 : number / 2;
    const start = this.at;
    if (type === "map") {
      const entry = this.message(MapEntry, start + number);
      return { [entry.key as string]: entry.value };
    }
    if (typeof type !== "string") return this.message(type, start + number);
    this.at += number;
    return type === "bytes" ? this.buffer.subarray(start, this.at) : this.buffer.toString("utf8", start, this.at);
  }
}

export function encode<M extends Message>(type: M, values: Init<M>): Buffer {
  const writer = new Writer();
  writer.message(type, values);
  return writer.buffer.subarray(0, writer.at);
}

export function decode<M extends Message>(type: M, data: Buffer): Decoded<M> {
  return new Reader(data).message(type, data.length) as Decoded<M>;
}
