// A worker that needs only @grpc/grpc-js and @grpc/proto-loader. docs/guides/grpc.md explains it.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const files = ["errors", "scheduling", "session", "task"].map((name) => `coord/v1/${name}.proto`);
const protos = loadSync(files, {
  includeDirs: [fileURLToPath(new URL("../../proto", import.meta.url))], // the root of all imports
  keepCase: true, // task_id, not taskId
  longs: String, // session IDs and fencing tokens have 64 bits
  enums: String, // "TASK_STATE_COMPLETED", not 4
  defaults: true, // an empty list is [], and an absent message is null
});

const options = {
  "grpc.max_receive_message_length": 64 * 1024 * 1024, // replies can exceed the default of 4 MiB
  "grpc.keepalive_time_ms": 10_000, // a node disconnects a client that pings more often than every 5 s
  "grpc.max_reconnect_backoff_ms": 1_000, // notice quickly that a node is back
};
const endpoints = process.env.COORD_ENDPOINTS.split(",");
const nodes = endpoints.map((one) => new grpc.Client(one, grpc.credentials.createInsecure(), options));
let current = 0;

/** Sends the same request to one node after another, until the cluster answers. */
export async function call(name, request) {
  const [service, method] = name.split("/");
  const { path, requestSerialize, responseDeserialize } = protos[`coord.v1.${service}`][method];
  const bytes = requestSerialize(request);
  for (let attempt = 1; ; attempt++) {
    const index = current;
    const deadline = Date.now() + 3_000 + (request.wait_ms ?? 0);
    const [error, reply] = await new Promise((resolve) => {
      const done = (...outcome) => resolve(outcome);
      nodes[index].makeUnaryRequest(path, () => bytes, responseDeserialize, request, { deadline }, done);
    });
    if (!error) return reply;
    const { reason, metadata } = errorInfo(error);
    if (!isRetryable(grpc.status[error.code], reason)) throw Object.assign(error, { reason });
    if (attempt % 50 === 0) console.error(`still retrying ${name}: ${error.message}`);
    current = (index + 1) % nodes.length;
    await sleep(Number(metadata?.retry_after_ms ?? 100));
  }
}

function isRetryable(code, reason) {
  if (["UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED"].includes(code)) return true;
  return reason ? ["BUSY", "DISK_FULL", "LOG_TOO_LARGE"].includes(reason) : ["INTERNAL", "UNKNOWN"].includes(code);
}

/** Returns the reason and metadata of a failed call. An error of gRPC itself has neither. */
function errorInfo(error) {
  const [trailer] = error.metadata.get("grpc-status-details-bin");
  const details = trailer ? protos["coord.v1.ErrorStatus"].deserialize(trailer).details : [];
  const info = details.find((one) => one.type_url.endsWith("/google.rpc.ErrorInfo"));
  return info ? protos["coord.v1.ErrorInfo"].deserialize(info.value) : {};
}

/** Runs one task at a time. After SIGTERM or SIGINT, it finishes that task and returns. */
export async function serve(queue, handlers, lease_ttl_ms = 15_000) {
  let stopping = false;
  for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, () => (stopping = true));
  while (!stopping) {
    const session = { kind: "worker", queues: [queue], slots: 1, ttl_ms: Math.max(lease_ttl_ms, 30_000) };
    const { session_id } = await call("Sessions/Open", { ...session, nonce: randomBytes(16) });
    let sequence = 0;
    const write = (name, request) => {
      sequence += 1; // only one write is in flight, so all earlier ones have been answered
      return call(name, { ...request, header: { session_id, sequence, acked_below: sequence } });
    };
    try {
      await write("Scheduling/SetWorker", { types: Object.keys(handlers) });
      while (!stopping) {
        const claim = { queues: [queue], lease_ttl_ms, wait_ms: 2_000, worker: `node-${process.pid}` };
        const [task] = (await write("Tasks/Claim", claim)).tasks;
        if (task) await run(task, handlers[task.type], session_id, write);
        else await call("Sessions/KeepAlive", { session_id }); // an empty claim does not renew the session
      }
      await call("Sessions/Close", { session_id });
    } catch (error) {
      if (error.reason !== "SESSION_NOT_FOUND") throw error; // otherwise continue in a new session
    }
  }
}

/** Runs a handler while it renews the lease, and reports the result or the failure. */
async function run(task, handler, session_id, write) {
  const lease = { task_id: task.task_id, fencing_token: task.fencing_token };
  const lost = new AbortController();
  const done = new AbortController();
  const renew = async () => {
    const heartbeat = { header: { session_id }, items: [lease] }; // safe to repeat without a sequence
    while (await sleep(task.lease_ttl_ms / 3, true, { signal: done.signal }).catch(() => false)) {
      await call("Tasks/Heartbeat", heartbeat).then(checkItem).catch((error) => lost.abort(error));
    }
  };
  renew();
  try {
    const value = await handler(JSON.parse(task.payload.toString() || "null"), lost.signal, task);
    const result = Buffer.from(JSON.stringify(value ?? null));
    checkItem(await write("Tasks/Complete", { items: [{ ...lease, result }] }));
  } catch (error) {
    console.error(`${task.task_id}: ${error}`);
    const failure = { ...lease, error: String(error).slice(0, 2_000), retryable: !error?.permanent };
    const { results } = await write("Tasks/Fail", { items: [failure] });
    // If the lease is lost, a release confirms that the handler has stopped.
    if (results[0].error) await write("Tasks/Release", { items: [lease] });
  } finally {
    done.abort();
  }
}

/** Throws if the only item of a batch has failed. Its call succeeds either way. */
function checkItem({ results: [{ error }] }) {
  if (error) throw new Error(`${error.reason}: ${error.message}`);
}
