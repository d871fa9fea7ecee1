/** The client: submits tasks, and uses locks and keys. */

import { upload } from "./blobs.js";
import type { Context, Task } from "./context.js";
import { type Access, type ClientOptions, accessOf } from "./credentials.js";
import { CoordError } from "./errors.js";
import { type Held, type Lock, type LockGrant, type Waiters, acquire } from "./lock.js";
import { findTask } from "./outcome.js";
import * as pb from "./protocol.js";
import { Run } from "./run.js";
import { currentScope } from "./scope.js";
import { Sessions } from "./session.js";
import { type TaskOptions, queueOf, submission } from "./submission.js";
import { Transport } from "./transport.js";
import { checkOptions } from "./values.js";

interface WriteOptions {
  /** Write only while this lock or task is still held. Otherwise the reason is `STALE_FENCING_TOKEN`. */
  fence?: Lock | LockGrant | Context;
  /** Write only if the key has this revision. 0n means that it must not exist. */
  ifRevision?: bigint;
}

export class Client {
  /** @internal */
  readonly access: () => Access; // a function, so that logging a client does not show its token
  readonly #sessions: Sessions;
  readonly #locks = new Set<Held>();
  readonly #waiters: Waiters = { sessions: new Set(), isClosed: false };

  /** Connects when the first request is made. */
  constructor(options: ClientOptions = {}) {
    const access = accessOf(options);
    this.access = () => access;
    const timeoutMs = options.timeoutMs ?? 30_000;
    if (!(timeoutMs >= 0)) throw new RangeError(`timeoutMs must be a number of milliseconds, but is ${timeoutMs}`);
    this.#sessions = new Sessions(new Transport(access, timeoutMs), { ttlMs: 60_000 });
  }

  /** Submits a task. A repeated `idempotencyKey` returns the first run. */
  async submit<In, Out>(
    task: Task<In, Out>,
    input: NoInfer<In>,
    options: TaskOptions & { idempotencyKey?: string } = {},
  ): Promise<Run<Out>> {
    const spec = submission(task, input, options, ["idempotencyKey"]);
    spec.payload = await upload(this.#sessions, spec.payload, { queue: spec.queue });
    const { tasks } = await this.#sessions.write(pb.Tasks.method.submit, { tasks: [spec] });
    return this.run(tasks[0]?.taskId ?? "");
  }

  /** Returns the run of a task that has this key, for as long as the key is kept. In a handler, this is a step. */
  async find<In, Out>(
    task: Task<In, Out>,
    idempotencyKey: string,
    options: Pick<TaskOptions, "queue"> = {},
  ): Promise<Run<Out> | undefined> {
    checkOptions(options, ["queue"]);
    if (typeof idempotencyKey !== "string") throw new TypeError("an idempotency key must be a string");
    const lookUp = (queue: string, key: string) => findTask(this.#sessions.transport, task.name, queue, key);
    const args = [options.queue ?? queueOf(task.options), idempotencyKey] as const;
    const scope = currentScope();
    const ctx = scope && !scope.step && !scope.owner.isOver ? (scope.owner.context as Context) : undefined;
    const id = await (ctx ? ctx.step(`find ${task.name}`, lookUp, ...args) : lookUp(...args));
    return id ? this.run(id) : undefined;
  }

  /** Returns the handle of an existing task. */
  run<Out = unknown>(taskId: string): Run<Out> {
    return new Run(this.#sessions, taskId);
  }

  /**
   * Waits for a lock, by default indefinitely. If this process dies, it is free after `ttlMs`.
   * Around the durable calls of a handler, use `ctx.lock` instead.
   */
  async lock(
    name: string,
    { waitMs = Infinity, ttlMs = 15_000 }: { waitMs?: number; ttlMs?: number } = {},
  ): Promise<Lock> {
    const held = await acquire(this.#sessions.transport, this.#waiters, name, waitMs, ttlMs);
    if (!held.signal.aborted) this.#locks.add(held);
    held.signal.addEventListener("abort", () => this.#locks.delete(held));
    return held.lock;
  }

  async get(key: string): Promise<{ value: Buffer; revision: bigint } | undefined> {
    this.#checkKey(key);
    const [found] = (await this.#sessions.transport.call(pb.KV.method.range, { key: Buffer.from(key) })).kvs;
    return found && { value: Buffer.from(found.value), revision: found.modRevision };
  }

  /** Returns false if `ifRevision` did not match. */
  async put(key: string, value: string | Uint8Array, options: WriteOptions = {}): Promise<boolean> {
    return this.#change(
      key,
      { request: { case: "requestPut", value: { key: Buffer.from(key), value: Buffer.from(value) } } },
      options,
    );
  }

  /** Returns false if `ifRevision` did not match. */
  async delete(key: string, options: WriteOptions = {}): Promise<boolean> {
    return this.#change(key, { request: { case: "requestDeleteRange", value: { key: Buffer.from(key) } } }, options);
  }

  /** Releases the client's locks, ends its waits for locks, and disconnects, so that the process can exit. */
  async close(): Promise<void> {
    this.#waiters.isClosed = true;
    const closing = [...this.#waiters.sessions].map((session) => session.close());
    await Promise.all([this.#sessions.close(), ...closing, ...[...this.#locks].map((held) => held.end())]);
    this.#sessions.transport.close();
  }

  /** All namespaces share one key space, so a client with a namespace keeps to its prefix. */
  #checkKey(key: string): void {
    const { namespace } = this.access();
    if (!namespace || key.startsWith(`${namespace}/`) || currentScope()?.owner.claim.isSpared) return;
    const [name, prefix] = [JSON.stringify(key.slice(0, 200)), JSON.stringify(`${namespace}/`)];
    throw new CoordError(
      "INVALID_ARGUMENT",
      `${name} is outside the namespace, whose keys start with ${prefix}: add that prefix, or use a client without ` +
        "a namespace. To keep data that is stored without the prefix, run `coord kv move PREFIX` in this namespace",
      { field: "key", namespace },
    );
  }

  async #change(key: string, operation: pb.Init<typeof pb.RequestOpSchema>, options: WriteOptions): Promise<boolean> {
    checkOptions(options, ["fence", "ifRevision"]);
    this.#checkKey(key);
    const { fence, ifRevision } = options;
    const compare: pb.Init<typeof pb.CompareSchema>[] =
      ifRevision === undefined
        ? []
        : [
            {
              key: Buffer.from(key),
              target: pb.Compare_CompareTarget.MOD,
              targetUnion: { case: "modRevision", value: ifRevision },
            },
          ];
    const txn = { compare, success: [operation] };
    if (!fence) return (await this.#sessions.write(pb.KV.method.txn, txn)).succeeded;
    return (await this.#sessions.write(pb.Fences.method.txn, { fences: [fence], txn })).txn?.succeeded ?? false;
  }
}
