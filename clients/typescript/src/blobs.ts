/** Values of more than 1 MiB are uploaded in chunks, and a pointer takes their place in requests. */

import { PermanentError } from "./errors.js";
import * as pb from "./protocol.js";
import type { Sessions } from "./session.js";
import type { Transport } from "./transport.js";

export const MAX_INLINE_BYTES = 1 << 20;
const MAX_VALUE_BYTES = (64 << 20) + 1_024;
const CHUNK_BYTES = 256 << 10;
// A pointer is this mark, the digest of the content (32 bytes) and its size (8 bytes).
const MARK = Buffer.from("ffc1b70b9e5df8a3d20c6fe4915a87fe", "hex");

export function checkSize(data: Buffer, what: string): Buffer {
  if (data.length <= MAX_VALUE_BYTES) return data;
  throw new PermanentError(
    `${what} has ${data.length} bytes, but the limit is 64 MiB: store it elsewhere, and pass its name`,
  );
}

/** Returns a value as a request can carry it. */
export async function upload(
  sessions: Sessions,
  data: Buffer,
  owner: { queue: string } | { taskId: string },
): Promise<Buffer> {
  if (data.length <= MAX_INLINE_BYTES) return data;
  for (let offset = 0, id = 0n; ; offset += CHUNK_BYTES) {
    const chunk = data.subarray(offset, offset + CHUNK_BYTES);
    const last = chunk.length < CHUNK_BYTES;
    const response = await sessions.write(pb.Blobs.method.write, {
      ...owner,
      upload: id,
      offset: BigInt(offset),
      data: chunk,
      last,
    });
    if (last) return pb.bufferOf(response.pointer);
    id = response.upload;
  }
}

function isPointer(data: Buffer): boolean {
  return data.length === 56 && MARK.equals(data.subarray(0, 16));
}

/** Returns the value that a pointer stands for. Any other value is returned as it is. */
export async function download(
  transport: Transport,
  stored: Uint8Array,
  owner: { taskId: string; fencingToken?: bigint },
): Promise<Buffer> {
  const data = pb.bufferOf(stored);
  if (!isPointer(data)) return data;
  const name = data.toString("hex", 16, 48);
  const size = Number(data.readBigUInt64BE(48));
  const chunks: Uint8Array[] = [];
  for (let chunk = 0; chunk * CHUNK_BYTES < size; chunk++) {
    chunks.push((await transport.call(pb.Blobs.method.read, { ...owner, name, chunk })).data);
  }
  return Buffer.concat(chunks);
}
