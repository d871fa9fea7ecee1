/** The worker: claims tasks, runs their handlers, and reports how they ended. */

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker as Thread } from "node:worker_threads";
import { Batcher } from "./batcher.js";
import { download, upload } from "./blobs.js";
import type { Client } from "./client.js";
import { Context, type Task } from "./context.js";
import { CoordError, PermanentError, describe, hasReason, isLeaseLost } from "./errors.js";
import { type Ending, Execution, type Services } from "./execution.js";
import type { Item } from "./journal.js";
import type { FromKeeper, KeeperSettings, ToKeeper } from "./keeper.js";
import { Output } from "./output.js";
import * as pb from "./protocol.js";
import { watchRejections } from "./rejections.js";
import { within } from "./scope.js";
import { PROCESS_NAME, type Session, Sessions } from "./session.js";
import { Stalls } from "./stalls.js";
import { queueOf, specOf } from "./submission.js";
import { Transport } from "./transport.js";
import { digest, fromJson } from "./values.js";

export interface WorkerOptions {
  /** The tasks to run. The worker serves all their queues. */
  tasks: readonly Task[];
  /** The most tasks that run concurrently. Default: 100. */
  slots?: number;
  /** How long after a crash other workers get its tasks. Default: 15,000. */
  leaseMs?: number;
  /** How long `stop` waits for running tasks before it releases them. Default: 25,000. */
  drainMs?: number;
  /** How long a lock waits for interrupted work. It then passes on, with an error. Default: 300,000. */
  stopTimeoutMs?: number;
  /** How long the event loop may be blocked before the leases are left to expire. Default: 300,000. */
  maxBlockedMs?: number;
  /** Default: the host name and the process ID. */
  name?: string;
  /** Whether SIGTERM and SIGINT call `stop`. Default: true. */
  handleSignals?: boolean;
  /** Receives warnings. Default: `console.error`. */
  log?: (message: string) => void;
}

const LOWEST_LEVEL = 14;
const CHANGED = "the replay differs from the journal: "; // the cluster recognizes this prefix
const SETTLE_MS = 5_000; // after the drain, for the last requests
const SIGNALS = ["SIGTERM", "SIGINT"];

function startKeeper(workerData: KeeperSettings): Thread {
  try {
    return new Thread(new URL("keeper.js", import.meta.url), { workerData, execArgv: [] });
  } catch (error) {
    throw explainBundling(error);
  }
}

/** A bundle has no `import.meta.url`, or no keeper.js next to it. */
function explainBundling(error: unknown): unknown {
  const { code = "" } = error as { code?: string };
  if (!["ERR_INVALID_URL", "MODULE_NOT_FOUND", "ERR_MODULE_NOT_FOUND"].includes(code)) return error;
  const remedy =
    "Mark coord-sdk as external in your bundler (esbuild: --external:coord-sdk), and install it next to the bundle";
  return new Error(`the worker cannot load keeper.js, which renews its leases. ${remedy}`, { cause: error });
}

export class Worker {
  readonly #options: Required<WorkerOptions>;
  readonly #keeperSettings: KeeperSettings;
  readonly #queues: string[];
  readonly #services: Services;
  readonly #complete;
  readonly #fail;
  readonly #release;
  /** The executions that occupy a slot, by the number of their lease. */
  readonly #executions = new Map<number, Execution>();
  /** Executions without a lease whose effect has yet to be recorded. */
  readonly #lingering = new Set<Execution>();
  #keeper: Thread | undefined;
  #dropped: number[] = [];
  #lastLease = 0;
  #drainEnd: number | undefined;
  #onSlot: () => void = () => undefined;
  #onStop: () => void = () => undefined;

  constructor(client: Client, options: WorkerOptions) {
    const { tasks, slots = 100, leaseMs = 15_000, drainMs = 25_000, maxBlockedMs = 300_000 } = options;
    const {
      stopTimeoutMs = 300_000,
      name = PROCESS_NAME,
      handleSignals = true,
      log = (message) => console.error(`coord: ${message}`),
    } = options;
    this.#options = { tasks, slots, leaseMs, drainMs, stopTimeoutMs, maxBlockedMs, name, handleSignals, log };
    if (!tasks.length) throw new TypeError("a worker needs at least one task");
    for (const [option, value, least] of [
      ["slots", slots, 1],
      ["leaseMs", leaseMs, 1_000],
      ["drainMs", drainMs, 0],
      ["stopTimeoutMs", stopTimeoutMs, 0],
      ["maxBlockedMs", maxBlockedMs, 0],
    ] as const) {
      if (!Number.isSafeInteger(value) || value < least)
        throw new RangeError(`${option} must be a whole number of at least ${least}`);
    }
    for (const task of tasks) {
      if (!task.handler) throw new TypeError(`task "${task.name}" has no handler, so a worker cannot run it`);
      if (tasks.find((one) => one.name === task.name) !== task)
        throw new TypeError(`two tasks are named "${task.name}"`);
    }
    this.#queues = [...new Set(tasks.map((task) => queueOf(task.options)))];
    const access = client.access();
    const periodMs = Math.min(Math.ceil(leaseMs / 4), 1_000);
    const patienceMs = Math.min(Math.max(Math.ceil(leaseMs / 5), 500), 5_000);
    this.#keeperSettings = { access, leaseMs, maxBlockedMs, periodMs, patienceMs };

    const transport = new Transport(access, Infinity);
    let warnedAt = -Infinity;
    transport.onRetry = (error) => {
      if (performance.now() - warnedAt < 10_000) return;
      warnedAt = performance.now();
      log(`retrying a request: ${error.message}`);
    };
    const sessions = new Sessions(
      transport,
      { kind: "worker", name, ttlMs: leaseMs, queues: this.#queues, slots },
      true,
    );
    const batcher = <I, R>(request: (items: I[]) => Promise<{ results: R[] }>) => new Batcher(request);
    type Lease = Execution["journal"]["lease"];
    this.#complete = batcher((items: (Lease & { result: Buffer })[]) =>
      sessions.write(pb.Tasks.method.complete, { items }),
    );
    this.#fail = batcher((items: (Lease & { error: string; retryable: boolean })[]) =>
      sessions.write(pb.Tasks.method.fail, { items }),
    );
    this.#release = batcher((items: (Lease & { reason: string; rejectedBy: string; cause?: string })[]) =>
      sessions.write(pb.Tasks.method.release, { items }),
    );
    const writes = batcher((items: Item[]) => sessions.write(pb.Journal.method.write, { items }));
    this.#services = { sessions, writes, output: new Output(transport), stopTimeoutMs, log };
  }

  /** Runs tasks until `stop` is called, and returns once the worker has drained. */
  run(): Promise<void> {
    return within(undefined, async () => {
      if (this.#keeper) throw new Error("a worker runs only once: create another one");
      const { sessions, log } = this.#services;
      const keeper = (this.#keeper = startKeeper(this.#keeperSettings));
      const stalls = new Stalls(log);
      keeper.on("message", (message: FromKeeper) => this.#hear(message, stalls));
      const ticks = setInterval(() => {
        this.#tell({ drop: this.#dropped.splice(0) });
        stalls.check(this.#executions.values());
      }, this.#keeperSettings.periodMs / 4);
      const onSignal = () => {
        if (this.#drainEnd !== undefined) this.#drainEnd = 0; // a second signal ends the drain
        this.stop();
      };
      if (this.#options.handleSignals) for (const signal of SIGNALS) process.on(signal, onSignal);
      const unwatch = watchRejections(log);
      const stopped = new Promise<void>((resolve) => (this.#onStop = resolve));
      const crashed = once(keeper, "error").then(([error]) => Promise.reject(error as Error));
      const claiming = once(keeper, "message").then(() => this.#claimTasks());
      try {
        await Promise.race([claiming, stopped, crashed]);
      } catch (error) {
        throw explainBundling(error);
      } finally {
        this.stop();
        await this.#drain(claiming);
        await sessions.close();
        sessions.transport.close();
        clearInterval(ticks);
        await keeper.terminate();
        for (const signal of SIGNALS) process.off(signal, onSignal);
        unwatch();
      }
    });
  }

  /** Stops claiming tasks. Those that do not finish within `drainMs` go to other workers. */
  stop(): void {
    this.#drainEnd ??= performance.now() + this.#options.drainMs;
    this.#onStop();
    this.#onSlot();
  }

  async #drain(claiming: Promise<void>): Promise<void> {
    let isClaiming = true;
    void claiming.catch(() => undefined).then(() => (isClaiming = false));
    const hasWork = () => this.#executions.size > 0 || [...this.#lingering].some((one) => one.hasOpenEffect);
    while (hasWork() && performance.now() < (this.#drainEnd ?? 0)) await sleep(20);
    for (const execution of this.#executions.values())
      execution.end({ type: "release", reason: "its worker was stopped" });
    // Closing the session would pass their locks on.
    for (const execution of this.#executions.values()) await execution.ended;
    const end = performance.now() + SETTLE_MS;
    const isSettling = () => isClaiming || this.#executions.size > 0;
    while (isSettling() && performance.now() < end) await sleep(20);
  }

  #tell(message: ToKeeper): void {
    this.#keeper?.postMessage(message);
    for (const execution of this.#lingering) if (!execution.hasOpenEffect) this.#lingering.delete(execution);
  }

  #hear({ term, lost, areDropped, pauses }: FromKeeper, stalls: Stalls): void {
    this.#services.output.noteTerm(term);
    for (const [number, why] of lost) {
      const execution = this.#executions.get(number);
      if (execution) stalls.checkLost(execution);
      execution?.end({ type: areDropped ? "gone" : "lost", reason: `the lease was lost: ${why}` });
    }
    for (const [number, isPaused] of pauses) this.#executions.get(number)?.setPaused(isPaused);
  }

  async #claimTasks(): Promise<void> {
    const { slots, leaseMs, name } = this.#options;
    const waitMs = this.#keeperSettings.periodMs;
    const request = {
      queues: this.#queues,
      leaseTtlMs: BigInt(leaseMs),
      waitMs: BigInt(waitMs),
      worker: name,
      journalFormat: 3,
      journalDialect: "typescript",
    };
    let declared: Session | undefined;
    while (this.#drainEnd === undefined) {
      if (this.#executions.size >= slots) {
        await new Promise<void>((resolve) => (this.#onSlot = resolve));
        await new Promise(setImmediate); // other slots become free in the same batch
        continue;
      }
      try {
        const session = await this.#services.sessions.current();
        if (session !== declared) await this.#declare(session);
        declared = session;
        const maxTasks = Math.min(slots - this.#executions.size, 1_000);
        const { header, tasks } = await session.write(pb.Tasks.method.claim, { ...request, maxTasks }, { waitMs });
        this.#services.output.noteTerm(header?.term);
        this.#tell({ hold: tasks.map((claim) => [this.#begin(claim), claim.taskId, claim.fencingToken]) });
        if (tasks.some((claim) => claim.featureLevel < LOWEST_LEVEL)) {
          throw new CoordError(
            "LEVEL_TOO_LOW",
            `the TypeScript SDK needs feature level ${LOWEST_LEVEL}: upgrade the nodes first`,
          );
        }
      } catch (error) {
        if (hasReason(error, "SESSION_NOT_FOUND")) continue;
        if (!hasReason(error, "QUOTA_EXCEEDED", "LIMIT_EXCEEDED", "INTERNAL", "VALUE_LOST", "SEQUENCE_FORGOTTEN"))
          throw error;
        this.#services.log(`could not claim tasks: ${error.message}`);
        await sleep(1_000);
      }
    }
  }

  /** Tells the cluster which tasks a new session runs, and the options for callers that only know their names. */
  async #declare(session: Session): Promise<void> {
    const { tasks } = this.#options;
    this.#tell({ sessionId: session.id });
    await session.write(pb.Scheduling.method.setWorker, { types: tasks.map((task) => task.name) });
    for (const queue of this.#queues) {
      const types = tasks
        .filter((task) => queueOf(task.options) === queue)
        .map(({ name, options }) => ({
          name,
          description: options.description,
          options: { ...specOf(options), queue: "" },
          parameters: [{ name: "input" }],
        }));
      await session
        .write(pb.TaskTypes.method.declare, {
          queue,
          types,
          fingerprint: digest(types.map((type) => pb.encode(pb.TaskTypeSchema, type))),
        })
        .catch((error: unknown) => {
          if (hasReason(error, "SESSION_NOT_FOUND", "CLOSED")) throw error;
          this.#services.log(`could not declare the tasks of queue "${queue}": ${(error as Error).message}`);
        });
    }
  }

  /** Starts a task, and returns the number of its lease. */
  #begin(claim: pb.ClaimedTask): number {
    const number = ++this.#lastLease;
    const execution = new Execution(claim, this.#services);
    this.#executions.set(number, execution);
    this.#start(execution).catch((error: unknown) => execution.abandon(error));
    void execution.ended
      .then((ending) => this.#settle(execution, ending))
      .catch((error: unknown) =>
        this.#services.log(`could not report the end of task ${claim.taskId}: ${(error as Error).message}`),
      )
      .then(() => {
        this.#services.output.forget(claim);
        this.#executions.delete(number);
        if (execution.hasOpenEffect) this.#lingering.add(execution);
        this.#dropped.push(number);
        this.#onSlot();
      });
    return number;
  }

  async #start(execution: Execution): Promise<void> {
    const { type, payload, payloadForm, workflow, featureLevel } = execution.claim;
    const task = this.#options.tasks.find((one) => one.name === type) as Task<unknown> | undefined;
    if (this.#drainEnd !== undefined || featureLevel < LOWEST_LEVEL) {
      execution.end({ type: "release", reason: "its worker was stopped" });
      return;
    }
    if (!task) throw new Error(`this worker has no task named "${type}"`);
    if (workflow && [workflow.items, workflow.inputs, workflow.arguments].some((parts) => parts.length)) {
      throw new PermanentError(
        "the TypeScript SDK cannot run a workflow node that has several inputs: call it from a Python task",
      );
    }
    const data = await download(this.#services.sessions.transport, payload, execution.journal.lease);
    const input = data.length && payloadForm !== pb.PayloadForm.NONE ? fromJson(data, "the input") : undefined;
    await execution.start(() => {
      let parsed = input;
      try {
        if (task.parse) parsed = task.parse(input);
      } catch (error) {
        throw new PermanentError(`the input is invalid: ${error instanceof Error ? error.message : String(error)}`, {
          cause: error,
        });
      }
      return task.handler?.(new Context(execution), parsed);
    });
  }

  async #settle(execution: Execution, ending: Ending): Promise<void> {
    if (ending.type === "gone") return;
    const { sessions, output, log } = this.#services;
    const { lease } = execution.journal;
    if (ending.type === "lost") {
      // The cluster rejects this release, but takes it to mean that the work has stopped.
      // If it does not arrive, the cluster's wait ends with the lease.
      await this.#release.send([{ ...lease, reason: ending.reason, rejectedBy: "" }]).catch(() => undefined);
      return;
    }
    await output.flush(execution.claim);
    try {
      let sent;
      if (ending.type === "complete") {
        const result = await upload(sessions, ending.result, { taskId: lease.taskId });
        sent = this.#complete.send([{ ...lease, result }], result.length);
      } else if (ending.type === "fail") {
        const error = describe(ending.error);
        log(`task ${lease.taskId} failed in attempt ${execution.claim.attempt}: ${error}`);
        sent = this.#fail.send(
          [{ ...lease, error, retryable: !(ending.error instanceof PermanentError) }],
          error.length,
        );
      } else {
        const parks = ending.type === "park";
        if (parks) log(`task ${lease.taskId} is parked: ${ending.reason}`);
        sent = this.#release.send([
          {
            ...lease,
            reason: (parks ? CHANGED : "") + ending.reason,
            rejectedBy: parks ? "typescript" : "",
            cause: ending.cause ?? "",
          },
        ]);
      }
      const error = (await sent)[0]?.error;
      if (error) throw new CoordError(error.reason, error.message);
    } catch (error) {
      if (isLeaseLost(error)) await this.#settle(execution, { type: "lost", reason: "" });
      if (ending.type !== "complete" || isLeaseLost(error)) throw error;
      await this.#settle(execution, { type: "fail", error });
    }
  }
}
