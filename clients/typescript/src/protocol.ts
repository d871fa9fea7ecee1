/** The services and messages that the SDK uses. They are generated from the methods that buf.gen.yaml lists. */

import type { DescMessage, MessageInitShape as Init, MessageShape as Decoded } from "@bufbuild/protobuf";
import { type DescMethod, create, fromBinary, toBinary } from "@bufbuild/protobuf";

export { Auth } from "./gen/coord/v1/auth_pb.js";
export { Blobs } from "./gen/coord/v1/blob_pb.js";
export { Cluster, type NodeStatusResponse } from "./gen/coord/v1/cluster_pb.js";
export * from "./gen/coord/v1/errors_pb.js";
export { Fences } from "./gen/coord/v1/fence_pb.js";
export { History } from "./gen/coord/v1/history_pb.js";
export * from "./gen/coord/v1/journal_pb.js";
export { Locks } from "./gen/coord/v1/lock_pb.js";
export * from "./gen/coord/v1/output_pb.js";
export { Scheduling } from "./gen/coord/v1/scheduling_pb.js";
export * from "./gen/coord/v1/session_pb.js";
export * from "./gen/coord/v1/stream_pb.js";
export * from "./gen/coord/v1/task_pb.js";
export * from "./gen/coord/v1/task_spec_pb.js";
export * from "./gen/coord/v1/task_type_pb.js";
export { Waits } from "./gen/coord/v1/wait_pb.js";
export * from "./gen/etcd/rpc_pb.js";
export type { Decoded, DescMessage as Message, Init };

export type Method<Q extends DescMessage, R extends DescMessage> = Pick<DescMethod, "name" | "parent"> & {
  input: Q;
  output: R;
};

export function pathOf({ parent, name }: Pick<DescMethod, "name" | "parent">): string {
  return `/${parent.typeName}/${name}`;
}

/** Returns the same memory as a `Buffer`. Call this before `toString`, which lists the numbers of a plain array. */
export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

export function encode<M extends DescMessage>(type: M, values: Init<M>): Buffer {
  return bufferOf(toBinary(type, create(type, values)));
}

export function decode<M extends DescMessage>(type: M, data: Uint8Array): Decoded<M> {
  return fromBinary(type, data, { readUnknownFields: false });
}
