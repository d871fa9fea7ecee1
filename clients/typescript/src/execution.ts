/**
 * One execution of a handler, under one lease.
 *
 * The handler runs in *turns*: it receives one outcome, in journal order, and reacts until its
 * promises have settled. New and recorded outcomes are treated alike, so races replay the same way.
 * A call without a record starts only once no recorded outcome is left to deliver.
 *
 * When the execution ends early, its pending calls never settle, so no `catch` can continue it.
 */

import { setMaxListeners } from "node:events";
import { checkSize, upload } from "./blobs.js";
import { type Block, Blocks } from "./blocks.js";
import { type Failure, PermanentError, UnknownOutcomeError } from "./errors.js";
import { errorOf, failureOf, hasReason, isLeaseLost } from "./errors.js";
import { DROPPED_KEY, type Difference, History, type Marks, type Outcome, PARKED_KEY } from "./history.js";
import { type Recorded, type Role, SEPARATOR, isCommitment, likeness, noteKey } from "./history.js";
import { Journal, type Writes } from "./journal.js";
import { warnOfSessionLock } from "./lock.js";
import type { Output } from "./output.js";
import { type ClaimedTask, JournalState, Tasks } from "./protocol.js";
import { type Backoff, type RetryPolicy, nextBackoff, timed } from "./retrying.js";
import { type Owner, type Scope, currentScope, hasTimer, within } from "./scope.js";
import type { Sessions } from "./session.js";
import { noteAbandoned } from "./stalls.js";
import { hasKilledCommand, stopsWithin } from "./stopping.js";
import { toJson } from "./values.js";
import { type Wait, Waits } from "./waits.js";

const LATE_CALL_MS = 5_000; // how long a replay waits for a branch that awaits something else
const FAILURE_GRACE_MS = 5_000; // how long a failed attempt waits for its other steps
const RECORDING_MS = 5_000; // how long an interrupted attempt waits for its last journal writes
const LIVE = 2 ** 40; // new outcomes come after every journal position
const { STEP, EFFECT_BEGUN, EFFECT_DONE, EFFECT_NOT_DONE } = JournalState;

export interface Services {
  sessions: Sessions;
  writes: Writes;
  output: Output;
  stopTimeoutMs: number;
  log: (message: string) => void;
}

/**
 * What the worker must tell the cluster. After "lost", it confirms that the work has stopped.
 * "gone" needs no request, because the task is suspended or its lease is left to expire.
 */
export type Ending =
  | { type: "complete"; result: Buffer }
  | { type: "fail"; error: unknown }
  | { type: "release" | "park" | "lost" | "gone"; reason: string; cause?: string };

/** If the next attempt repeats this call because it has failed, it also repeats the call with the ID `repeats`. */
export type Request = { id: string; role: Role; args?: string | undefined; repeats?: string } & (
  { key: string; perform: () => Buffer | Promise<Buffer>; retry?: RetryPolicy | undefined } | { wait: Wait }
);

interface Call {
  request: Request;
  marks: Marks;
  record: Recorded | undefined;
  settle: (outcome: Outcome) => void;
  /** The numbers of the turns in which it was made and in which its outcome was delivered. */
  calledIn: number;
  deliveredIn: number;
  moment: object;
  /** The blocks of `ctx.lock` in which it was made. */
  blocks: Block[];
  outcome?: Outcome;
  error?: Error;
  backoff?: Backoff | undefined;
}

export class Execution implements Owner {
  turn: Scope | undefined;
  context?: object;
  isOver = false;
  requests = 0;
  answeredAt = 0;
  readonly timers = new Set<NodeJS.Timeout>();
  readonly rejections = new Map<object, unknown>();
  readonly unawaitedApprovals = new Set<{ name: string; moment: object }>();
  readonly sessionLocks: Owner["sessionLocks"] = new Map();
  readonly journal: Journal;
  readonly blocks: Blocks;
  readonly waits: Waits;
  /** Resolves once the execution is over and its work under locks has stopped. */
  readonly ended: Promise<Ending>;
  history = new History([]);

  readonly #ending = Promise.withResolvers<Ending>();
  readonly #calls: Call[] = [];
  readonly #ready: { call: Call; position: number }[] = []; // the lowest position last
  readonly #unstarted: Call[] = [];
  readonly #running = new Set<Call>();
  readonly #mustFinish = new Set<object>();
  readonly #performing = new Set<Call>(); // the steps and effects whose functions are running
  readonly #lateCalls = new Map<string, object>();
  #burst: object | undefined; // stands for the current callback of the event loop
  #turns = 0;
  #unsettled = 0;
  #advancedAt = 0;
  #openEffects = 0;
  #livePosition = LIVE;
  #isScheduled = false;
  #isFinishing = false;
  #isPaused = false;
  #returned: { value: unknown; moment: object } | { error: unknown; isOverdue?: boolean } | undefined;
  #timer: NodeJS.Timeout | undefined;
  #controller: AbortController | undefined;
  #abortReason: string | undefined;

  constructor(
    readonly claim: ClaimedTask,
    readonly services: Services,
  ) {
    const host = {
      isIdle: () => this.#isIdle(),
      flushOutput: () => services.output.flush(claim),
      onIdle: () => this.#schedule(),
      onPause: () => this.setPaused(true),
      onSuspended: () => this.end({ type: "gone", reason: "the task is suspended" }),
      onError: (error: unknown) => this.abandon(error),
    };
    this.journal = new Journal(claim, services.sessions, services.writes, host);
    this.waits = new Waits(claim, services.sessions, this.journal, host);
    this.blocks = new Blocks(services.sessions, this.journal, host.onIdle);
    this.ended = this.#ending.promise.then(async (ending) => {
      await this.#stopWork(ending);
      return ending;
    });
  }

  get abortSignal(): AbortSignal {
    if (!this.#controller) setMaxListeners(0, (this.#controller = new AbortController()).signal);
    if (this.#abortReason !== undefined) this.#abort(this.#abortReason);
    return this.#controller.signal;
  }

  /** Identifies the current turn or, outside turns, the current callback of the event loop. */
  get moment(): object {
    if (this.turn) return this.turn;
    if (!this.#burst) process.nextTick(() => (this.#burst = undefined));
    return (this.#burst ??= {});
  }

  /** Whether an effect is running or its outcome is being recorded, which may outlast the lease. */
  get hasOpenEffect(): boolean {
    return this.journal.isBusy || this.#openEffects > 0;
  }

  /** Since when the handler has awaited only something that the SDK does not know, such as a mutex. */
  get stalledSince(): number | undefined {
    const isWaiting = this.#turns && !(this.#unsettled || this.#returned || this.#isFinishing || this.isOver);
    return isWaiting && !this.requests ? Math.max(this.#advancedAt, this.answeredAt) : undefined;
  }

  async start(handler: () => unknown): Promise<void> {
    const entries = await this.journal.load(this.claim);
    this.history = new History(entries);
    this.blocks.load(this.claim, entries);
    const invoke = async () => {
      try {
        this.#returned = { value: await handler(), moment: this.moment };
        for (const call of this.#unstarted)
          if (call.calledIn === this.#turns && call.marks.role === "step") this.#mustFinish.add(call);
      } catch (error) {
        this.#returned = { error };
      }
      this.#schedule();
    };
    this.#takeTurn("", () => void within(this.turn, invoke));
  }

  end(ending: Ending): void {
    if (this.isOver) return;
    this.isOver = true;
    if (this.#unsettled) noteAbandoned(this.claim.taskId);
    this.waits.close();
    clearTimeout(this.#timer);
    this.#ending.resolve(ending);
    // Pooled sockets can keep a scope, and with it this object, for a long time.
    this.#calls.length = this.#ready.length = this.#unstarted.length = 0;
    this.history = new History([]);
    this.timers.clear();
    this.#abort("reason" in ending ? ending.reason : "the handler has ended");
  }

  /** Takes the answer to each heartbeat, and to a write that has found the task paused. */
  setPaused(isPaused: boolean): void {
    if (this.#turns && (isPaused || this.#isPaused)) this.#schedule();
    this.#isPaused = isPaused;
  }

  #abort(reason: string): void {
    this.#abortReason ??= reason;
    this.#controller?.abort(new DOMException(this.#abortReason, "AbortError"));
  }

  /** After the end, waits for the work that a lock of this run or of a caller may protect. */
  async #stopWork({ type }: Ending): Promise<void> {
    if (type === "gone" || !(this.claim.underLock || this.blocks.holdsLock)) return;
    await this.#awaitStop(() => {
      const call = [...this.#performing].find((one) => !this.#returned || this.#isLocked(one));
      // A handler that awaits a durable call has stopped, because that call never settles.
      return call?.marks.id ?? (this.#turns && !this.#returned && !this.#unsettled ? "the handler" : undefined);
    });
    // The next attempt must find the outcome of an effect that has just ended.
    await stopsWithin(RECORDING_MS, () => !this.#performing.size && this.hasOpenEffect);
  }

  #isLocked(call: Call): boolean {
    return this.claim.underLock || call.blocks.length > 0;
  }

  /** Waits while `running` names some work, and reports it if it outlasts the limit. */
  async #awaitStop(running: () => string | undefined): Promise<void> {
    const { stopTimeoutMs, sessions, log } = this.services;
    let what: string | undefined;
    if (await stopsWithin(stopTimeoutMs, () => (what = running()) !== undefined)) return;
    const stopError =
      `${what ?? ""} did not stop within ${stopTimeoutMs} ms, so it may overlap with a retry or with the next holder ` +
      "of a lock. Make it stop when it is aborted, or raise the worker's stopTimeoutMs";
    log(`task ${this.claim.taskId}: ${stopError}`);
    await sessions
      .write(Tasks.method.heartbeat, { items: [{ ...this.journal.lease, stopError }] })
      .catch(() => undefined); // the log has it
  }

  /** Ends the execution because of an error that the handler must not catch. */
  abandon(error: unknown): void {
    if (isLeaseLost(error)) this.end({ type: "lost", reason: `the lease was lost: ${error.message}` });
    else if (hasReason(error, "LIMIT_EXCEEDED", "TOO_LARGE"))
      this.end({ type: "fail", error: new PermanentError(error.message) });
    else this.end({ type: "fail", error });
  }

  park(difference: Difference): void {
    if (this.#isFinishing || this.isOver) return;
    this.#isFinishing = true;
    const item = {
      state: STEP,
      key: PARKED_KEY + String(this.claim.fencingToken),
      outcome: toJson(this.history.noteFor(difference), ""),
    };
    const reason = difference.reason + (difference.keep?.length ? "" : ". Resolving it with --keep has no effect");
    within(undefined, () =>
      this.journal.write([item], () => this.end({ type: "park", reason, cause: difference.cause ?? "" })),
    );
  }

  /** Keeps the task from ending before an action that the handler may not await. */
  async finishing<T>(action: Promise<T>): Promise<T> {
    if (this.#returned) return action;
    this.#mustFinish.add(action);
    return action.finally(() => {
      this.#mustFinish.delete(action);
      this.#schedule();
    });
  }

  /** Makes a durable call. Returns its recorded bytes, or undefined if it is a wait that timed out. */
  call(request: Request): Promise<Buffer | undefined> {
    return new Promise((resolve, reject) => {
      const { id, role, args } = request;
      this.#unsettled++;
      if (this.isOver) noteAbandoned(this.claim.taskId);
      if (this.isOver || this.#isFinishing) return;
      if (this.#returned && role !== "internal") {
        if ("value" in this.#returned) this.#refuse(id, this.#returned.moment);
        return;
      }
      const marks: Marks = role === "internal" ? { id, role } : this.#marksOf(id, role, args);
      if (this.history.stepsAnswer) marks.answers = true;
      const call: Call = {
        request,
        marks,
        record: this.history.take(marks),
        calledIn: this.#turns,
        deliveredIn: Infinity,
        moment: this.moment,
        blocks: this.blocks.around(),
        settle: (outcome) => {
          this.#unsettled--;
          if ("failure" in outcome) reject((call.error = errorOf(outcome.failure)));
          else resolve("value" in outcome ? outcome.value : undefined);
        },
      };
      this.#calls.push(call);
      if (role !== "internal") {
        for (const block of call.blocks) block.calls.push(call);
        if (this.sessionLocks.size) warnOfSessionLock(this, this.claim, id, this.services.log);
      }
      const { record } = call;
      const difference =
        record &&
        (this.history.checkRecorded(marks, record) ??
          this.#readBeforeKey(record) ??
          this.#readBeforeLock(call, record));
      if (difference) this.park(difference);
      marks.paid = record?.paid;
      call.backoff = record?.backoff;
      if (record?.outcome) this.#enqueue(call, record.outcome, record.position);
      else this.#unstarted.push(call);
      this.#schedule();
    });
  }

  /** Handles a call after the handler has returned. A branch that began in that same moment has lost no race. */
  #refuse(id: string, returnedAt: object): void {
    const cause = currentScope()?.cause;
    if (this.#calls.some((call) => call.moment === returnedAt && call.marks.id === cause)) {
      const remedy = "Await every branch, for example with Promise.all and map instead of forEach";
      this.park({ reason: `the handler has returned without awaiting the branch that calls ${id}. ${remedy}` });
    } else this.services.log(`task ${this.claim.taskId} has returned, so ${id} does not run: await it`);
  }

  #marksOf(id: string, role: Role, args: string | undefined): Marks {
    const cause = currentScope()?.cause || undefined;
    const late = this.turn ? undefined : true;
    if (late) {
      const { moment } = this;
      // Only timing would decide which of two such calls gets which count.
      const place = `${likeness({ id, role, args })} ${cause ?? ""}`;
      if ((this.#lateCalls.get(place) ?? moment) !== moment) {
        const remedy = "Give each call its own name, or move what the branches await into steps";
        this.park({ reason: `${id} cannot be told from the same call in a concurrent branch. ${remedy}` });
      }
      this.#lateCalls.set(place, moment);
    }
    return { id, role, args, cause, late, unordered: this.#lateCalls.size ? true : undefined };
  }

  #enqueue(call: Call, outcome: Outcome, position = ++this.#livePosition): void {
    call.outcome = outcome;
    this.#running.delete(call);
    this.#mustFinish.delete(call);
    this.#ready.splice(this.#ready.findLastIndex((one) => one.position > position) + 1, 0, { call, position });
    this.#schedule();
  }

  /** Node.js runs all promise callbacks between two immediates, and nothing else. */
  #takeTurn(cause: string, action: () => void): void {
    this.#isScheduled = true;
    setImmediate(() => {
      if (this.isOver || this.#isFinishing) return;
      this.#turns++;
      this.turn = { owner: this, cause };
      action();
    });
    setImmediate(() => {
      this.turn = undefined;
      this.#advance();
    });
  }

  #schedule(): void {
    if (this.#isScheduled || this.isOver) return;
    this.#isScheduled = true;
    within(undefined, () => setImmediate(() => this.#advance()));
  }

  #advance(): void {
    this.#advancedAt = performance.now();
    this.#isScheduled = false;
    if (this.isOver || this.#isFinishing || this.waits.isSuspending || this.blocks.isReleasing) return;
    if (this.#isPaused && (this.#returned ? this.#unstarted.length : this.#unsettled)) {
      if (!(this.#running.size || this.journal.isBusy || this.requests)) this.waits.suspendForPause();
      return;
    }
    const next = this.#ready.at(-1);
    if (!this.#returned && (next || this.#unstarted.length) && this.history.expectsCallBefore(next?.position ?? LIVE)) {
      this.#after(LATE_CALL_MS, () => this.history.stopExpecting());
      return;
    }
    if (!this.#returned) this.#after(undefined);
    if ((!next || next.position > LIVE) && !this.#startCalls()) return;
    if (next) {
      this.#ready.pop();
      this.history.observe(next.position);
      next.call.deliveredIn = this.#turns + 1;
      this.#takeTurn(next.call.marks.id, () => next.call.settle(next.call.outcome as Outcome));
    } else if (this.#returned) this.#finish(this.#returned);
    else if (!(this.waits.hasPending && this.#isIdle() && this.blocks.release("all"))) this.waits.check();
  }

  /** Starts the execution's timer unless it is running. Without a duration, stops it. */
  #after(ms: number | undefined, action?: () => void): void {
    if (ms === undefined) {
      clearTimeout(this.#timer);
      this.#timer = undefined;
      return;
    }
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      action?.();
      this.#schedule();
    }, ms);
  }

  #isIdle(): boolean {
    const isBusy = this.#running.size || this.#ready.length || this.#unstarted.length || this.journal.isBusy;
    if (this.requests) return false;
    return !(isBusy || this.#isScheduled || this.#returned || this.#isFinishing || this.isOver || hasTimer(this));
  }

  /** Returns false if the run was parked instead, or must release a lock first. */
  #startCalls(): boolean {
    // The losers of a race need not run once the handler has ended.
    const calls = this.#unstarted
      .splice(0)
      .filter((call) => !this.#returned || call.marks.role !== "step" || this.#mustFinish.has(call));
    for (const call of calls) {
      const difference = this.#lostLock(call) ?? (call.record ? undefined : this.#checkNew(call));
      if (!difference) continue;
      this.park(difference);
      return false;
    }
    if (this.#releaseBefore(calls)) {
      this.#unstarted.push(...calls);
      return false;
    }
    for (const call of calls) {
      const { request } = call;
      if ("wait" in request) {
        this.waits.add(request.wait, (outcome) => this.#enqueue(call, outcome));
        continue;
      }
      if (request.role === "effect") this.#beginEffect(call, request);
      else this.#beginStep(call, request);
    }
    return true;
  }

  #checkNew({ marks, moment }: Call): Difference | undefined {
    const isWait = marks.role === "decision" || marks.role === "internal";
    return (isWait ? undefined : this.#skippedApproval(moment)) ?? this.history.checkNew(marks);
  }

  #lostLock({ blocks, marks }: Call): Difference | undefined {
    const block = this.blocks.obstacle(blocks, marks.role !== "internal");
    if (!block) return undefined;
    const from = this.#calls.find((call) => call.marks.id === block.id)?.record;
    // The cluster and the command line recognize the beginning of this text.
    const reason =
      `the run no longer holds lock "${block.name}", and another holder may have changed what it read under it, so it ` +
      "cannot continue inside that block. Check what the block has done so far. Then take the lock again with " +
      `\`coord task resolve ${this.claim.taskId} --rerun\`, which repeats the steps of all branches since the block ` +
      "began, or cancel the task";
    return from ? { reason, from } : { reason };
  }

  /** While the task was dead, cancelled or paused, another one may have held its exclusive concurrency key. */
  #readBeforeKey(record: Recorded): Difference | undefined {
    const lostAt = this.claim.handover?.keyLostAt;
    if (!lostAt || (record.token ?? lostAt) >= lostAt) return undefined;
    const keep = `before its key ${lostAt}`;
    const isStep = record.role === "step" && record.outcome !== undefined;
    const hasValue = record.role === "child" || !["", "null"].includes(record.effect?.value?.toString() ?? "");
    if (!(isStep || hasValue) || this.history.isKept(keep)) return undefined;
    const reason =
      `another task has taken its concurrency key in the meantime (at revision ${lostAt}), and may have changed what ` +
      "it had read. Check what the run has done so far. If a write still depends on such a read, repeat its steps, " +
      `including their writes, with \`coord task resolve ${this.claim.taskId} --rerun\``;
    return { reason, from: record, keep: [keep], cause: "STALE_OUTCOME" };
  }

  /** A rerun keeps effects and children, so a block that has taken its lock again may get an old value from one. */
  #readBeforeLock({ blocks, marks }: Call, record: Recorded): Difference | undefined {
    const keep = `before its lock ${marks.id}`;
    const value = record.effect?.value?.toString() ?? "";
    const hasValue = record.role === "child" || !["", "null"].includes(value);
    if (!record.isOptional || !hasValue || this.history.isKept(keep)) return undefined;
    const requestOf = (block: Block) => this.#calls.find((call) => call.marks.id === block.id)?.record;
    const block = blocks.find((one) => (requestOf(one)?.number ?? Infinity) > record.number);
    const reason =
      `${marks.id} was not repeated by the rerun, so its outcome in entry ${record.number} is from before the block ` +
      `took lock "${block?.name ?? ""}" again. If the block bases no write on that outcome, --keep continues with it. ` +
      "Otherwise cancel the task, and submit it again";
    return block && { reason, keep: [keep] };
  }

  /** Returns whether locks are being released. After a result, `#finish` releases them, unless it parks the run. */
  #releaseBefore(calls: Call[]): boolean {
    if (this.#returned) return "error" in this.#returned && this.blocks.release("ended");
    return this.blocks.release(calls.length ? "caught" : "awaited");
  }

  /** During its backoff, a step counts as a wait, so the task can be suspended. */
  #beginStep(call: Call, request: Extract<Request, { key: string }>): void {
    const run = () => {
      this.#running.add(call);
      void this.#perform(call, request);
    };
    // A step must finish only if the handler has returned, and then no wait ends any more.
    if (call.backoff && request.retry && !this.#mustFinish.has(call)) {
      this.waits.add({ deadline: call.backoff.deadline }, run);
    } else run();
  }

  /** Without `await`, a handler continues past an approval within the same moment. */
  #skippedApproval(moment: object): Difference | undefined {
    const skipped = [...this.unawaitedApprovals].find((one) => one.moment === moment);
    const remedy = "Await it, with Promise.all if other calls may run before the decision";
    return skipped && { reason: `the handler continues without awaiting approval "${skipped.name}". ${remedy}` };
  }

  #beginEffect(call: Call, request: Extract<Request, { key: string }>): void {
    const effect = call.record?.effect;
    this.#running.add(call);
    this.#mustFinish.add(call);
    if (effect?.value) this.#record(call, request.key, { value: effect.value }, undefined);
    else if (effect) {
      const what = effect.error ? `threw ${effect.error}` : "recorded no outcome";
      const remedy = "Catch UnknownOutcomeError in the handler and check the outside system: a retry alone fails again";
      const error = new UnknownOutcomeError(
        `${request.id} may have happened: an earlier attempt began it and ${what}. ${remedy}`,
      );
      this.#record(call, request.key, { failure: failureOf(error) }, undefined);
    } else {
      this.journal.write([{ state: EFFECT_BEGUN, key: request.key, marks: JSON.stringify(call.marks) }], () => {
        if (!this.isOver && !this.#isFinishing) void this.#perform(call, request);
        else this.journal.write([{ state: EFFECT_NOT_DONE, key: request.key }], () => undefined);
      });
    }
  }

  async #perform(call: Call, request: Extract<Request, { key: string }>): Promise<void> {
    const { id, key, role, perform } = request;
    const step: Scope["step"] = { id, isStarting: true, isRunning: true, hasReadKey: false };
    const timeoutMs = request.retry?.timeoutMs ?? 0;
    const timeout = timeoutMs ? new AbortController() : undefined;
    if (timeout) step.abortSignal = AbortSignal.any([this.abortSignal, timeout.signal]);
    let outcome: Outcome;
    if (role === "effect") this.#openEffects++;
    if (role === "step" || role === "effect") this.#performing.add(call);
    try {
      let pending = within({ owner: this, cause: id, step }, perform);
      step.isStarting = false;
      if (timeout) {
        const work = Promise.resolve(pending).finally(() => (step.isRunning = false));
        pending = timed(work, id, timeoutMs, timeout);
      }
      outcome = { value: checkSize(await pending, `the outcome of ${id}`) };
    } catch (error) {
      outcome = { failure: failureOf(error) };
      // The errors of `fetch` have no stack trace, so nothing else would show where the handler failed.
      outcome.failure.stack ||= `\n    at ${id}`;
      step.isStarting = false;
      const isLeft = () => hasKilledCommand(step) || (timeout !== undefined && step.isRunning);
      if (this.#isLocked(call) && isLeft()) await this.#awaitStop(() => (isLeft() ? id : undefined));
    }
    if (!timeout) step.isRunning = false;
    this.#performing.delete(call);
    if (step.hasReadKey && role === "step") call.marks.paid = true;
    try {
      // The outcome of an effect is accepted even after the lease has ended.
      if ((this.isOver || this.#isFinishing) && (role !== "effect" || "failure" in outcome)) return;
      if ("value" in outcome)
        this.#record(
          call,
          key,
          outcome,
          await upload(this.services.sessions, outcome.value, { taskId: this.claim.taskId }),
        );
      else if (!this.#retry(call, request, outcome.failure)) this.#record(call, key, outcome, undefined);
    } catch (error) {
      this.abandon(error);
    } finally {
      if (role === "effect") this.#openEffects--;
    }
  }

  /** Records a failure that the handler does not see, and starts the backoff. Returns false if it is final. */
  #retry(call: Call, request: Extract<Request, { key: string }>, failure: Failure): boolean {
    if (!request.retry || this.#mustFinish.has(call)) return false;
    const backoff = nextBackoff(request.retry, call.backoff, failure, this.waits.now());
    if (!backoff) return false;
    const item = {
      state: STEP,
      key: noteKey(request.key, "failed", "step", this.claim.fencingToken, backoff.failures),
      outcome: toJson({ ...failure, backoff }, ""),
      marks: JSON.stringify(call.marks),
    };
    this.journal.write([item], () => {
      call.backoff = backoff;
      this.#running.delete(call);
      this.#beginStep(call, request);
    });
    return true;
  }

  /** `stored` is the value as the journal takes it, or undefined if there is none to write. */
  #record(call: Call, key: string, outcome: Outcome, stored: Buffer | undefined): void {
    const marks = JSON.stringify(call.marks);
    const kind = call.marks.role === "effect" ? "effect" : "step";
    const token = this.claim.fencingToken;
    const items = [];
    if ("failure" in outcome) {
      const [label = ""] = key.split(SEPARATOR);
      items.push({
        state: STEP,
        key: noteKey(label, "failed", kind, token),
        outcome: toJson(outcome.failure, ""),
        marks,
      });
    } else if (kind === "effect") {
      // An effect's entry keeps the position of its beginning, so a note marks that of its end.
      if (stored) items.push({ state: EFFECT_DONE, key, outcome: stored });
      items.push({ state: STEP, key: noteKey(key, "ended", kind, token), outcome: toJson(key, ""), marks });
    } else items.push({ state: STEP, key: this.history.keyFor(call.marks.id, key, token), outcome: stored, marks });
    this.journal.write(items, () => this.#enqueue(call, outcome));
  }

  #finish(returned: { value: unknown; moment: object } | { error: unknown; isOverdue?: boolean }): void {
    this.waits.close();
    if (this.#mustFinish.size || this.journal.isBusy) return;
    if ("error" in returned && this.#running.size && !returned.isOverdue) {
      this.#after(FAILURE_GRACE_MS, () => (returned.isOverdue = true));
      return;
    }
    try {
      if ("error" in returned) throw returned.error;
      for (const reason of this.rejections.values()) throw reason;
      const difference = this.#skippedApproval(returned.moment) ?? this.history.checkResult();
      if (difference) this.park(difference);
      else if (!this.blocks.release("all")) {
        const result = checkSize(toJson(returned.value, "the result"), "the result");
        this.end({ type: "complete", result });
      }
    } catch (error) {
      this.#isFinishing = true;
      const dropped = this.#callsToRepeat(error);
      const item = { state: STEP, key: DROPPED_KEY + String(this.claim.fencingToken), outcome: toJson(dropped, "") };
      const fail = () => this.end({ type: "fail", error });
      if (dropped.length) this.journal.write([item], fail);
      else fail();
    }
  }

  /**
   * Returns the calls that the next attempt makes again: the failures that caused the error or after
   * which no step has succeeded, and the calls since then, which may depend on them. A failure stays
   * if the handler may have answered it, as by a refund. Promises do not show which branch knows of a
   * failure, so a later call of any branch counts. A block that has released its lock is repeated
   * only as a whole, and never for a failure inside it.
   */
  #callsToRepeat(error: unknown): string[] {
    const causes = new Set<unknown>([error]);
    for (const one of causes) {
      if (one instanceof Error) causes.add(one.cause);
      if (one instanceof AggregateError) for (const member of one.errors) causes.add(member);
    }
    const hasFailed = (call: Call) => call.outcome !== undefined && "failure" in call.outcome;
    const lastTurnOf = (test: (call: Call) => boolean) => this.#calls.findLast(test)?.calledIn ?? 0;
    const answered = lastTurnOf((call) =>
      call.marks.role === "step"
        ? this.history.stepsAnswer || (isCommitment(call.marks) && !hasFailed(call))
        : isCommitment(call.marks),
    );
    const succeeded = lastTurnOf(
      (call) => call.marks.role === "step" && call.outcome !== undefined && !hasFailed(call),
    );
    const released = (call: Call) => call.blocks.filter((block) => this.blocks.isReleased(block));
    const failed = this.#calls
      .filter((call) => hasFailed(call) && call.deliveredIn > answered && !released(call).length)
      .filter((call) => call.deliveredIn > succeeded || causes.has(call.error));
    const first = Math.min(...failed.map((call) => call.deliveredIn));
    const later = this.#calls.filter((call) => call.calledIn >= first && call.marks.role !== "internal");
    const laterIds = new Set(later.map((call) => call.marks.id));
    const repeatable = later.filter((call) => released(call).every((block) => laterIds.has(block.id)));
    const ids = [...failed, ...repeatable].map((call) => call.marks.id);
    return [...new Set([...ids, ...failed.flatMap((call) => call.request.repeats ?? [])])];
  }
}
