/**
 * What earlier executions of a task have recorded, and the rules that a replay must obey.
 *
 * A *commitment* is a call that the world has seen: an effect, a child, a wait for a signal or an
 * approval, or a step that has read its idempotency key. While a recorded commitment is unreached,
 * the handler makes no new one and returns no result. This module does no I/O.
 */

import { type Failure, summarize } from "./errors.js";
import type { Entry } from "./journal.js";
import { JournalState } from "./protocol.js";
import type { Backoff } from "./retrying.js";

/** "internal" is for the calls that the SDK makes on behalf of another call. */
export type Role = "step" | "effect" | "child" | "decision" | "sleep" | "internal";

/** What the journal stores about a call besides its outcome, in the entry's `marks`. */
export interface Marks {
  /** The kind, name and count of the call. */
  id: string;
  role: Role;
  /** A digest of its arguments. */
  args?: string | undefined;
  /** The ID of the call whose outcome led to this one. */
  cause?: string | undefined;
  /** The handler awaited something other than a durable call since that outcome. */
  late?: true | undefined;
  /** This call or an earlier one was late, so the order of calls may differ in a replay. */
  unordered?: true | undefined;
  /** It is a step that has read its idempotency key. */
  paid?: true | undefined;
  /** See `History.stepsAnswer`. */
  answers?: true | undefined;
}

export type Outcome = { value: Buffer } | { failure: Failure } | { timedOut: true };

export interface Recorded extends Marks {
  /** The number of its first entry. */
  number: number;
  /** The number of the entry at which the handler observed the outcome. */
  position: number;
  /** The fencing token of its latest entry, unless it is a wait. */
  token?: bigint;
  /** Undefined for a step with a `backoff`, and for an effect whose end no handler has observed. */
  outcome?: Outcome | undefined;
  /** Of a step whose failures so far were all retried by `ctx.retrying`. */
  backoff?: Backoff;
  /** Of an effect: its value if it has one, and the last error that it threw. */
  effect?: { value?: Buffer | undefined; error?: string };
  /** An operator has allowed the run to continue without it. */
  isOptional?: boolean;
}

/** Why a run must be parked. `keep` lists what `coord task resolve --keep` would tolerate. */
export interface Difference {
  reason: string;
  from?: Recorded;
  keep?: string[];
  /** The code for `reason`. Without one, the cluster derives it. */
  cause?: string;
}

/** The JSON that `coord task resolve` reads. */
interface Note {
  reason: string;
  pairs: { call: string; recorded: number }[];
  later: number[];
  drop: number[];
  signals: string[];
  passes: number[];
  keep?: string[];
  cause?: string;
}

export const SEPARATOR = "\x1f";
export const PARKED_KEY = `parked${SEPARATOR}parked;`;
export const DROPPED_KEY = `failures dropped${SEPARATOR}dropped;`;
const RESOLVED_KEY = `resolved${SEPARATOR}resolved;`;
const INHERITED_KEY = ` result${SEPARATOR}inherited;`;
const ROLL_BACK = "Roll back, and give the changed task a new name";

/**
 * Returns the key of an entry about a call, in the form that the dashboard and the CLI read.
 * `serial` distinguishes equal notes under one token.
 */
export function noteKey(label: string, note: string, kind: string, token: bigint | "" = "", serial?: number): string {
  return `${label} (${note})${SEPARATOR}${note};${token};${kind};1;1;${serial ?? ""};;;;`;
}

export function isCommitment({ role, paid }: Marks): boolean {
  return role === "effect" || role === "child" || role === "decision" || paid === true;
}

/** Calls with the same likeness are *twins*: only their counts tell them apart. */
export function likeness({ id, args }: Marks): string {
  return `${id.replace(/#\d+$/, "")} ${args ?? ""}`;
}

function placeOf(call: Marks): string {
  return `${likeness(call)} ${call.cause ?? ""}`;
}

function twinReason(call: Marks, twin: Marks, change: string): string {
  return `${call.id} cannot be told from ${twin.id}, which has the same name and arguments, because ${change}. ${ROLL_BACK}`;
}

function parsed(entry: Entry): unknown {
  return JSON.parse(entry.outcome.toString());
}

export class History {
  /** The results of the children that a fork has inherited, by task ID. */
  readonly inherited = new Map<string, Buffer>();
  /** Whether a step makes the failures before it final. In a run that 0.9.0 has begun, only a commitment does. */
  readonly stepsAnswer: boolean;
  readonly #unreached = new Map<string, Recorded>();
  readonly #kept = new Set<string>();
  readonly #repeated = new Set<string>();
  /** The first record that was reached, by likeness. */
  readonly #twins = new Map<string, Recorded>();
  /** The records that were reached after another cause than their own, by their own place. */
  readonly #moved = new Map<string, Recorded>();
  readonly #entries: Entry[];
  #late: Recorded[];
  #latestObserved = 0;
  #latestReached = 0;

  constructor(entries: Entry[]) {
    this.#entries = entries.filter((entry) => !entry.detail.startsWith('{"discarded":'));
    const first = entries.find((entry) => entry.marks);
    this.stepsAnswer = !first || (JSON.parse(first.marks) as Marks).answers === true;
    for (const entry of this.#entries) this.#learn(entry);
    this.#late = [...this.#unreached.values()].filter((record) => record.late);
  }

  /** Returns the record of a call, which counts as reached from now on. */
  take(call: Marks): Recorded | undefined {
    const record = this.#unreached.get(call.id);
    if (!record) return undefined;
    this.#unreached.delete(call.id);
    if (call.role === "internal") return record;
    this.#latestReached = Math.max(this.#latestReached, record.number);
    if (!this.#twins.has(likeness(record))) this.#twins.set(likeness(record), record);
    if (call.cause !== record.cause) this.#moved.set(placeOf(record), record);
    return record;
  }

  /** Returns whether an operator has accepted a difference, given one item of its `keep`. */
  isKept(item: string): boolean {
    return this.#kept.has(item);
  }

  /** Returns the key for an outcome. It includes the token if an outcome under `key` was dropped. */
  keyFor(id: string, key: string, token: bigint): string {
    if (!this.#repeated.has(id)) return key;
    const [label, hint = ";;step;1;1;;;;;"] = key.split(SEPARATOR);
    return `${label}${SEPARATOR}${hint.replace(";", `;${token}`)}`;
  }

  observe(position: number): void {
    this.#latestObserved = Math.max(this.#latestObserved, position);
  }

  /** Returns whether a call before a position is probably still to come, because it was late. */
  expectsCallBefore(position: number): boolean {
    this.#late = this.#late.filter((record) => this.#unreached.has(record.id));
    return this.#late.some((record) => record.position < position);
  }

  stopExpecting(): void {
    this.#late = [];
  }

  /** Checks that a record belongs to the call that has taken it. */
  checkRecorded(call: Marks, record: Recorded): Difference | undefined {
    const keep = `${call.id} ${call.args ?? ""} ${call.cause ?? ""}`;
    if (call.role === "internal" || this.#kept.has(keep)) return undefined;
    const isUnordered = call.unordered ?? record.unordered;
    const remedy = isUnordered
      ? "The handler awaits something outside its steps, so its calls can change places. Move that into a step, or give each call its own name"
      : "Roll back, or read whatever varies in a step";
    let reason = "";
    if (call.args !== record.args) reason = `${call.id} has other arguments than in entry ${record.number}. ${remedy}`;
    else if (isUnordered && call.cause !== record.cause) {
      reason = `${call.id} follows another call than in entry ${record.number}. ${remedy}`;
    } else if (isCommitment(record) && this.#latestObserved > record.position) {
      const skipped = this.#find((one) => one.role === "step" && one.position < record.number);
      if (skipped) {
        reason = `a new step has run and ${skipped.id} was skipped, but ${call.id} may depend on it. ${ROLL_BACK}`;
        return { reason, from: skipped, keep: record.role === "decision" ? [] : [keep] };
      }
    }
    if (!reason && call.cause !== record.cause) {
      const place = placeOf(call);
      const twin = this.#moved.get(place) ?? this.#find((one) => one.cause === call.cause && placeOf(one) === place);
      if (twin) reason = twinReason(call, twin, "it has taken that call's place");
    }
    return reason ? { reason, from: record, keep: record.role === "decision" ? [] : [keep] } : undefined;
  }

  /** Checks a call without a record, once the handler has observed all recorded outcomes. */
  checkNew(call: Marks): Difference | undefined {
    if (!(this.#unreached.size || this.#moved.size) || call.role === "internal") return undefined;
    if (call.role === "sleep") return this.#checkAdded(call);
    // A new step may stand for a renamed one, so it must not run if that one was paid for.
    const asEffect = call.id.replace("step", "effect");
    const skipped = this.#find((one) =>
      isCommitment(call) ? isCommitment(one) : one.paid === true || one.id === asEffect,
    );
    if (skipped) return { reason: `${call.id} is new, and ${skipped.id} was skipped. ${ROLL_BACK}`, from: skipped };
    return this.#checkAdded(call) ?? this.#checkRemoved();
  }

  /** A call that looks new may be the recorded one, whose outcome went to a twin that was inserted before it. */
  #checkAdded(call: Marks): Difference | undefined {
    if (this.#kept.has(`added ${call.id}`)) {
      this.#latestReached = Infinity; // the operator's decision also covers the calls that follow
      return undefined;
    }
    const isAhead = (one: Recorded) => one.role !== "internal" && one.number > this.#latestReached;
    const first = this.#twins.get(likeness(call));
    const twin = this.#moved.get(placeOf(call)) ?? (first && this.#find(isAhead) && first);
    if (!twin) return undefined;
    const keep = call.role === "decision" ? [] : [`added ${call.id}`];
    return { reason: twinReason(call, twin, "one of them was added"), from: twin, keep };
  }

  /** If a twin was removed, the remaining ones may have received the outcomes of their predecessors. */
  #checkRemoved(): Difference | undefined {
    const left = [...this.#unreached.values()].filter(
      (one) => one.role === "step" && !one.isOptional && this.#twins.has(likeness(one)),
    );
    const twin = left[0] && this.#twins.get(likeness(left[0]));
    if (!left[0] || !twin) return undefined;
    const keep = left.filter((one) => !one.paid).map((one) => one.id);
    return { reason: twinReason(left[0], twin, "one of them was removed"), from: twin, keep };
  }

  /** Checks that the handler may return. */
  checkResult(): Difference | undefined {
    const skipped = this.#find((one) => one.role === "decision") ?? this.#find(isCommitment);
    if (!skipped) return this.#checkRemoved();
    const actions = [...this.#unreached.values()].filter(isCommitment).map((one) => one.id);
    const reason = `the handler ends, but ${skipped.id} was skipped. ${ROLL_BACK}`;
    return { reason, from: skipped, keep: skipped.role === "decision" ? [] : actions };
  }

  /** Returns what `coord task resolve` shows and does. A rerun never discards an effect or a child. */
  noteFor({ reason, from, keep = [], cause }: Difference): Note {
    const note: Note = { reason, pairs: [], later: [], drop: [], signals: [], passes: [], keep };
    if (cause) note.cause = cause;
    if (!from) return note;
    if (keep.length && !cause && !this.#unreached.has(from.id))
      note.pairs.push({ call: from.id, recorded: from.number });
    for (const { number, state, key, signal, marks } of this.#entries) {
      const isWait = state === JournalState.WAITED || state === JournalState.TIMED_OUT;
      // The end of a child and the answer for a lock are sent only once.
      if (number < from.number || !(marks || isWait) || /^\$(task|lock):/.test(signal)) continue;
      const role = marks && (JSON.parse(marks) as Marks).role;
      if (role === "effect" || role === "child") note.passes.push(number);
      else if (!key.startsWith("child ")) note.drop.push(number);
      // An approval is decided only once, so its request goes with the call that made it.
      const request =
        role === "decision" && this.#entries.find((one) => key.startsWith(`${one.key} (pending)`) && one.signal);
      if (request && request.signal.startsWith("$approval:")) note.signals.push(request.signal);
    }
    return note;
  }

  #find(test: (record: Recorded) => boolean): Recorded | undefined {
    for (const record of this.#unreached.values()) {
      if (!record.isOptional && test(record)) return record;
    }
    return undefined;
  }

  #learn(entry: Entry): void {
    const { number, state, key, outcome: value } = entry;
    const records = this.#unreached;
    if (state === JournalState.WAITED || state === JournalState.TIMED_OUT) {
      const outcome = state === JournalState.WAITED ? { value } : { timedOut: true as const };
      records.set(`wait ${key}`, { id: `wait ${key}`, role: "internal", number, position: number, outcome });
    } else if (state === JournalState.SIGNAL || state === JournalState.EFFECT_NOT_DONE) {
      return;
    } else if (key.startsWith(DROPPED_KEY)) {
      for (const id of parsed(entry) as string[]) {
        const record = records.get(id);
        if (record?.effect) record.outcome = undefined;
        else records.delete(id);
        if (record?.outcome && "value" in record.outcome) this.#repeated.add(id);
      }
    } else if (key.startsWith(RESOLVED_KEY)) {
      this.#resolve(Number(key.slice(RESOLVED_KEY.length)), parsed(entry) === "keep");
    } else if (key.endsWith(INHERITED_KEY)) {
      this.inherited.set(key.split(" ")[1] ?? "", value);
    } else if (entry.marks) {
      const marks = JSON.parse(entry.marks) as Marks;
      let record = records.get(marks.id);
      // A later attempt of a step replaces the marks, since it may be the first to read the idempotency key.
      if (!record || record.backoff) record = { ...marks, number: record?.number ?? number, position: number };
      records.set(marks.id, record);
      record.position = number;
      record.token = entry.fencingToken;
      if (state !== JournalState.STEP)
        record.effect = { value: state === JournalState.EFFECT_DONE ? value : undefined };
      else if (key.includes(`${SEPARATOR}failed;`)) {
        const { backoff, ...failure } = parsed(entry) as Failure & { backoff?: Backoff };
        if (backoff) record.backoff = backoff;
        else record.outcome = { failure };
        const hasThrown = failure.types[0] !== "UnknownOutcomeError";
        if (record.effect && hasThrown) record.effect.error ??= summarize(failure);
      } else if (!record.effect) record.outcome = { value };
      else if (record.effect.value) record.outcome = { value: record.effect.value };
    }
  }

  #resolve(number: number, keeps: boolean): void {
    const entry = this.#entries.find((one) => one.number === number);
    const note = (entry ? parsed(entry) : {}) as Partial<Note>;
    if (keeps) for (const one of note.keep ?? []) this.#kept.add(one);
    for (const record of this.#unreached.values()) {
      record.isOptional ||= keeps ? this.#kept.has(record.id) : note.passes?.includes(record.number) === true;
    }
  }
}
