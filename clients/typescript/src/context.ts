/** The durable calls of a handler. Waits, approvals and children are composed of steps and waits. */

import { randomBytes, randomUUID } from "node:crypto";
import { checkSize, upload } from "./blobs.js";
import type { Block, Requested } from "./blocks.js";
import { ApprovalRejectedError, DeadlockError, PermanentError, TaskFailedError, TimeoutError } from "./errors.js";
import { hasReason } from "./errors.js";
import type { Execution } from "./execution.js";
import { type Role, SEPARATOR, noteKey } from "./history.js";
import type { LockGrant, LockOptions } from "./lock.js";
import { resultOf } from "./outcome.js";
import * as pb from "./protocol.js";
import { Receivers, whenAwaited } from "./receivers.js";
import { type RetryOptions, currentPolicy, withPolicy } from "./retrying.js";
import { currentScope } from "./scope.js";
import { type TaskOptions, submission } from "./submission.js";
import { EMPTY, checkOptions, digest, duration, fromJson, fromOutcome, toJson, toOutcome } from "./values.js";
import type { Wait } from "./waits.js";

const MAX_LABEL = 100;
const MAX_JOURNAL_ENTRIES = 10_000;
const CHILD_ENTRIES = 5;
// What would make a label look like a count, a hint or one of the SDK's own keys.
const RESERVED = /[#%\p{Cc}]|(?<=^(?:child|approve)) /gu;

/** What `task` returns. It is declared here because it and `Context` refer to each other. */
export interface Task<In = never, Out = unknown> {
  readonly name: string;
  readonly options: TaskOptions & { description?: string };
  /** Parses the input and calls the handler. It is absent if another program runs the task. */
  readonly handler?: (ctx: Context, input: In) => Out | Promise<Out>;
  /** @internal */
  readonly parse?: ((input: unknown) => unknown) | undefined;
}

class Grant implements LockGrant {
  readonly #token: bigint;
  readonly #execution: Execution;

  constructor(
    readonly name: string,
    readonly shared: boolean,
    token: bigint,
    execution: Execution,
  ) {
    this.#token = token;
    this.#execution = execution;
  }

  get fencingToken(): bigint {
    const scope = currentScope();
    if (scope?.owner !== this.#execution || scope.step) return this.#token;
    throw new PermanentError(
      `the handler reads the token of lock "${this.name}" outside a step, but it differs in every replay: use the grant inside the function of ctx.step or ctx.once`,
    );
  }
}

export class Context {
  readonly taskId: string;
  /** 1 for the first attempt. Resuming after a wait is not a new attempt. */
  readonly attempt: number;
  /** Greater than that of every earlier lease on this task. */
  readonly fencingToken: bigint;
  readonly #execution: Execution;
  readonly #counts = new Map<string, number>();
  #children = 0;
  readonly #receivers: Receivers;

  /** @internal */
  constructor(execution: Execution) {
    this.#execution = execution;
    execution.context = this;
    this.#receivers = new Receivers(execution);
    ({ taskId: this.taskId, attempt: this.attempt, fencingToken: this.fencingToken } = execution.claim);
  }

  /** Fires when this worker stops running the task, as after a cancellation or a lost lease, or a try times out. */
  get abortSignal(): AbortSignal {
    const scope = currentScope();
    return (scope?.owner === this.#execution ? scope.step?.abortSignal : undefined) ?? this.#execution.abortSignal;
  }

  /** In a task that `onExit` has registered: how its run ended. */
  get exitState(): "completed" | "cancelled" | "dead" | undefined {
    return this.#execution.claim.labels["coord/exit_state"] as Context["exitState"];
  }

  /** Inside a step or an effect, before its first `await`: a key that is the same whenever that call runs. */
  get idempotencyKey(): string {
    const step = currentScope()?.step;
    // Later, a queue or a connection pool may be running this code in the scope of another step.
    if (!step?.isStarting) {
      throw new PermanentError(
        "ctx.idempotencyKey is only available as the function of ctx.step or ctx.once starts: read it there, before any await or callback",
      );
    }
    step.hasReadKey = true;
    return `${this.taskId}-${digest([String(this.#execution.claim.submittedUnixMs), step.id], 32)}`;
  }

  /**
   * Calls `fn(...args)` and records its outcome, which later executions get instead. It may run
   * again if the worker dies before that. A replay with other arguments parks the run.
   */
  step<A extends unknown[], T>(name: string, fn: (...args: A) => T, ...args: A): Promise<Awaited<T>> {
    return this.#invoke("step", name, fn, args);
  }

  /** Like `step`, but never runs twice. If the outcome was lost, it throws `UnknownOutcomeError`. */
  once<A extends unknown[], T>(name: string, fn: (...args: A) => T, ...args: A): Promise<Awaited<T>> {
    return this.#invoke("effect", name, fn, args);
  }

  /**
   * Calls `body` and returns its result. Each step that it starts is retried, with the same
   * idempotency key, before the handler sees a failure. Effects and a `PermanentError` are not.
   */
  retrying<T>(options: RetryOptions, body: () => T): T {
    return withPolicy(this, options, body);
  }

  /**
   * Calls `body` while this run holds a lock, and returns its result. The run keeps the lock through crashes,
   * retries and waits, and occupies no worker while it waits for it. Throws `TimeoutError` or `DeadlockError`.
   */
  lock<T>(name: string, body: (grant: LockGrant) => T): Promise<Awaited<T>>;
  lock<T>(name: string, options: LockOptions, body: (grant: LockGrant) => T): Promise<Awaited<T>>;
  async lock(name: string, ...rest: unknown[]): Promise<unknown> {
    const [options, body] = rest.length === 1 ? [{}, rest[0]] : rest;
    if (typeof options !== "object" || !options || typeof body !== "function") {
      throw new TypeError('ctx.lock needs a function as its last argument: ctx.lock("name", async (grant) => ...)');
    }
    checkOptions(options, ["shared", "waitMs"]);
    const { shared = false, waitMs = Infinity } = options as LockOptions;
    if (typeof shared !== "boolean") throw new TypeError(`shared must be true or false, but is ${String(shared)}`);
    const limit = waitMs === Infinity ? undefined : BigInt(duration(waitMs, "waitMs"));
    const execution = this.#execution;
    const block = execution.blocks.begin(name, `lock ${this.#label("lock", name)}`);
    const recorded = await this.#acquire(block, shared, limit);
    return execution.blocks.enter(block, recorded, (token) =>
      (body as (grant: LockGrant) => unknown)(new Grant(name, shared, token, execution)),
    );
  }

  /** Returns the token that the journal has. A refusal is a failed call, so the task's next attempt asks again. */
  async #acquire(block: Block, shared: boolean, waitMs: bigint | undefined): Promise<bigint> {
    const { blocks } = this.#execution;
    const { id } = block;
    const perform = async () => toJson(await blocks.request(block, shared, waitMs), id);
    const request = { id, key: noteKey(id, "requested", "wait"), args: shared ? "shared" : undefined, perform };
    const data = await this.#execution.call({ ...request, role: "step" }).catch((error: unknown) => {
      blocks.end(block, "ended");
      throw error;
    });
    const { signal, answer: first } = fromOutcome(data ?? EMPTY) as Requested;
    blocks.requested(block, signal);
    const answer = first === "{}" ? String(await this.#wait({ key: signal, signal, deadline: Infinity })) : first;
    const { refused, message } = JSON.parse(answer) as { refused?: string; message: string };
    if (!refused) return BigInt(/"fencing_token": *(\d+)/.exec(answer)?.[1] ?? answer);
    blocks.end(block, "ended");
    const type = refused === "deadlock" ? DeadlockError : TimeoutError;
    const key = `lock ${signal.split(":")[1] ?? ""} refused`;
    const refuse = () => Promise.reject(new type(message));
    const cause = await this.#execution
      .call({ id: key, role: "internal", key, perform: refuse, repeats: id })
      .catch((error: unknown) => error);
    throw new type(message, { cause });
  }

  /** Returns the time at which the run first got here, like `Date.now()`. */
  now(name: string): Promise<number> {
    return this.step(name, Date.now);
  }

  uuid(name: string): Promise<string> {
    return this.step(name, () => randomUUID());
  }

  /** Sleeps without occupying a worker. */
  async sleep(name: string, ms: number): Promise<void> {
    const label = this.#label("sleep", name);
    const key = `sleep#${label}`;
    const deadline = await this.#beginWait("sleep", `sleep ${label}`, key, duration(ms, "the sleep"));
    // A retry can repeat a sleep, which then has another deadline.
    await this.#wait({ key: `${key}${SEPARATOR};${deadline};wait;1;1;;;;;`, deadline });
  }

  /** Returns the value of the next signal with this name. Throws `TimeoutError`. */
  waitFor<T = unknown>(signal: string, options: { timeoutMs?: number } = {}): Promise<T> {
    return this.#receivers.watch(signal, async (receiver) => {
      checkOptions(options, ["timeoutMs"]);
      const { timeoutMs } = options;
      const key = this.#label("signal", signal);
      if (signal.startsWith("$") || Buffer.byteLength(signal) > 256) {
        throw new PermanentError("the name of a signal has at most 256 bytes, and does not begin with $");
      }
      const ms = timeoutMs === undefined ? undefined : duration(timeoutMs, "timeoutMs");
      this.#receivers.begin(receiver, `signal ${key}`);
      const deadline = await this.#beginWait("decision", `signal ${key}`, key, ms);
      const value = await this.#wait({ key, signal, deadline });
      this.#receivers.end(receiver, value !== undefined);
      if (!value) throw new TimeoutError(`signal "${signal}" did not arrive in time`);
      return fromJson(value, `the value of signal "${signal}"`) as T;
    });
  }

  /** Asks a person to approve some content, and returns who did. Throws `ApprovalRejectedError` or `TimeoutError`. */
  approval(
    name: string,
    content: unknown,
    options: { timeoutMs?: number; roles?: string[] } = {},
  ): Promise<{ by: string; reason: string }> {
    const { unawaitedApprovals, moment } = this.#execution;
    const approval = { name, moment };
    unawaitedApprovals.add(approval);
    return whenAwaited(this.#approve(name, content, options), () => unawaitedApprovals.delete(approval));
  }

  async #approve(name: string, content: unknown, options: { timeoutMs?: number; roles?: string[] }) {
    checkOptions(options, ["timeoutMs", "roles"]);
    const { timeoutMs, roles = [] } = options;
    const { journal, services } = this.#execution;
    const label = this.#label("approval", name);
    const key = `approve ${label}`;
    const what = `the content of approval "${name}"`;
    const data = checkSize(toJson(content, what), what);
    const summary = (typeof content === "string" ? content : data.toString("utf8", 0, 800)).slice(0, 200);
    const terms = {
      name,
      summary,
      roles,
      timeoutMs: BigInt(timeoutMs === undefined ? 0 : duration(timeoutMs, "timeoutMs") || 1),
    };
    await this.#beginWait("decision", `approval ${label}`, key, undefined, digest([data]));
    const { signal, deadline } = await this.#internal(noteKey(key, "requested", "wait"), async () => {
      const stored = await upload(services.sessions, data, { taskId: this.taskId });
      const { recorded } = await services.sessions.write(pb.Waits.method.requestApproval, {
        call: { ...journal.lease, key },
        content: stored,
        ...terms,
      });
      const { signal, detail } = recorded as pb.JournalEntry;
      return { signal, deadline: (JSON.parse(detail) as { ends_at_ms: number }).ends_at_ms };
    });
    const value = await this.#wait({ key: signal, signal, deadline: deadline || Infinity });
    if (!value) throw new TimeoutError(`approval "${name}" timed out before it was decided`);
    const { approved, by, reason } = JSON.parse(value.toString()) as { approved: boolean; by: string; reason: string };
    if (!approved) throw new ApprovalRejectedError(name, by, reason);
    return { by, reason };
  }

  /** Runs a child task, once, and returns its result. Throws `TaskFailedError`. */
  async call<In, Out>(name: string, task: Task<In, Out>, input: NoInfer<In>, options: TaskOptions = {}): Promise<Out> {
    const { journal, services } = this.#execution;
    const childId = await this.#execution.finishing(this.#submit(name, submission(task, input, options), true));
    for (let round = 1; ; round++) {
      await this.#wait({ key: `child ${childId} wait ${round}`, signal: `$task:${childId}`, deadline: Infinity });
      const result = await this.#internal(`child ${childId} outcome ${round}`, async () => {
        const inherited = this.#execution.history.inherited.get(childId);
        if (inherited) return fromOutcome(inherited) as Buffer;
        try {
          return (await resultOf(services.sessions.transport, childId, 0)) ?? null;
        } catch (error) {
          // If an operator has retried this task since the child failed, the child runs again.
          const request = { ...journal.lease, childId };
          if (
            error instanceof TaskFailedError &&
            (await services.sessions.write(pb.Journal.method.retryChild, request)).retried
          )
            return null;
          throw error;
        }
      });
      if (result) return fromJson(result, `the result of child ${childId}`) as Out;
    }
  }

  /** Submits a task, once, that continues independently of this one. Returns its ID. */
  async spawn<In>(name: string, task: Task<In>, input: NoInfer<In>, options: TaskOptions = {}): Promise<string> {
    return this.#execution.finishing(this.#submit(name, submission(task, input, options), false));
  }

  /** Registers a task that starts once, after this run has completed or was cancelled, and its work has stopped. */
  async onExit<In>(name: string, task: Task<In>, input: NoInfer<In>, options: TaskOptions = {}): Promise<void> {
    this.#execution.claim.underLock = true; // a cleanup waits for interrupted work, as a lock does
    await this.#execution.finishing(this.#submit(name, submission(task, input, options), false, true));
  }

  /** Streams text, JSON or bytes to the readers of this task. Chunks are not recorded. */
  emit(chunk: unknown): void {
    if (!this.#execution.isOver) this.#execution.services.output.emit(this.#execution.claim, chunk);
  }

  /** Returns the name of a call, followed by its count from the second call on. */
  #label(kind: string, name: string): string {
    if (typeof name !== "string" || !name) throw new PermanentError(`the first argument of a ${kind} must be its name`);
    const scope = currentScope();
    if (scope?.step?.isRunning && scope.owner === this.#execution) {
      throw new PermanentError(
        `${kind} "${name}" is inside ${scope.step.id}, which a replay skips: move it into the handler`,
      );
    }
    this.#receivers.noteCall();
    let label = name.replace(RESERVED, encodeURIComponent);
    if (label.length > MAX_LABEL) label = label.slice(0, MAX_LABEL - 16) + digest([label]);
    label = label.toWellFormed();
    const count = (this.#counts.get(`${kind} ${label}`) ?? 0) + 1;
    this.#counts.set(`${kind} ${label}`, count);
    return count === 1 ? label : `${label}#${count}`;
  }

  async #invoke<A extends unknown[], T>(
    role: "step" | "effect",
    name: string,
    fn: (...args: A) => T,
    args: A,
  ): Promise<Awaited<T>> {
    const key = this.#label(role, name);
    const id = `${role} ${key}`;
    if (typeof fn !== "function") throw new PermanentError(`${id} needs a function, not the result of calling one`);
    const encoded = args.map((one, index) => toOutcome(one, `argument ${index + 1} of ${id}`));
    const what = role === "effect" ? `${id} took place, but its outcome` : `the outcome of ${id}`;
    const perform = async () => toOutcome(await fn(...(encoded.map(fromOutcome) as A)), what);
    const data = await this.#execution.call({
      id,
      role,
      key,
      perform,
      args: args.length ? digest(encoded) : undefined,
      retry: role === "step" ? currentPolicy(this) : undefined,
    });
    return fromOutcome(data ?? EMPTY) as Awaited<T>;
  }

  async #internal<T>(key: string, action: () => Promise<T>): Promise<T> {
    const perform = async () => toOutcome(await action(), key);
    const [id = ""] = key.split(SEPARATOR);
    return fromOutcome((await this.#execution.call({ id, role: "internal", key, perform })) ?? EMPTY) as T;
  }

  /** Records that a wait has begun, and returns its deadline. */
  async #beginWait(role: Role, id: string, key: string, ms: number | undefined, args?: string): Promise<number> {
    const perform = () => toJson(ms === undefined ? null : this.#execution.waits.now() + ms, id);
    const data = await this.#execution.call({ id, role, args, key: noteKey(key, "pending", "wait"), perform });
    return (fromOutcome(data ?? EMPTY) as number | null) ?? Infinity;
  }

  #wait(wait: Wait & { key: string }): Promise<Buffer | undefined> {
    return this.#execution.call({ id: `wait ${wait.key}`, role: "internal", wait });
  }

  /** Draws a random idempotency key, and submits the child with it. A fork relies on these keys. */
  async #submit(name: string, spec: ReturnType<typeof submission>, called: boolean, cleanup = false): Promise<string> {
    const { journal, services } = this.#execution;
    const lockBlocks = called ? this.#execution.blocks.numbersAround() : [];
    // The cluster refuses to fork past an entry with the prefix of a cleanup.
    const label = cleanup ? `$cleanup.${this.#label("cleanup", name)}` : this.#label("child", name);
    const args = digest([spec.type, String(called), spec.payload]);
    const key = `child ${label.replace(/(#\d+)?$/, `:${args.slice(0, 8)}$1`)}${SEPARATOR};;step;0;1;;;;;`;
    if (called) this.#children++;
    const perform = () => toJson(randomBytes(16).toString("hex"), label);
    const drawn = await this.#execution.call({
      id: `child "${label}"`.replace(/(#\d+)"$/, '"$1'),
      role: "child",
      args,
      key,
      perform,
    });
    const idempotencyKey = fromOutcome(drawn ?? EMPTY) as string;
    return this.#internal(`child ${idempotencyKey} start 1`, async () => {
      const needed = journal.otherEntries + CHILD_ENTRIES * this.#children;
      if (called && needed > MAX_JOURNAL_ENTRIES && !this.#execution.claim.isSpared) {
        throw new PermanentError(
          `child "${name}" was not started, because the task's journal would need ${needed} entries and holds at ` +
            `most ${MAX_JOURNAL_ENTRIES}. The task has called ${this.#children} children, which take ` +
            `${CHILD_ENTRIES} entries each. Divide the calls among several children`,
        );
      }
      const payload = await upload(services.sessions, spec.payload, { taskId: this.taskId });
      try {
        const request = {
          tasks: [{ ...spec, payload, idempotencyKey }],
          parent: { ...journal.lease, called, cleanup, awaited: called, lockBlocks },
        };
        return (await services.sessions.write(pb.Tasks.method.submit, request)).tasks[0]?.taskId ?? "";
      } catch (error) {
        // An earlier execution has submitted it with other options.
        if (hasReason(error, "IDEMPOTENCY_CONFLICT") && error.metadata.task_id) return error.metadata.task_id;
        throw error;
      }
    });
  }
}
