/**
 * The pending waits of one execution: which of them ends next, and when the task suspends.
 *
 * While other calls are running, the worker polls for signals. Once only waits remain, the task is
 * suspended until any signal arrives or the first deadline passes.
 */

import type { Outcome } from "./history.js";
import type { Entry, Journal } from "./journal.js";
import * as pb from "./protocol.js";
import type { Sessions } from "./session.js";

const POLL_MS = 250;
const MIN_SUSPENSION_MS = 50;
const MAX_SUSPENSION_MS = 365 * 86_400_000;
const MAX_SHOWN_SIGNALS = 16;
const FROM_RUNS = /^\$(lock|task|workflow):/;
const NO_SIGNAL = "agentnode.no-signal"; // polling for it records a timeout

export interface Wait {
  /** Without a key, the wait is a timer whose end is not recorded. */
  key?: string;
  signal?: string;
  /** In cluster time. */
  deadline: number;
}

interface Host {
  /** Returns whether the handler does nothing but wait. */
  isIdle(): boolean;
  flushOutput(): Promise<void>;
  onIdle(): void;
  onSuspended(): void;
  onError(error: unknown): void;
}

export class Waits {
  /** While this is set, the task may already be suspended, so nothing must start. */
  isSuspending = false;
  readonly #pending = new Map<Wait, (outcome: Outcome) => void>();
  readonly #claimedAt = performance.now();
  #signalsKnownUntil: number;
  #isBusy = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly claim: pb.ClaimedTask,
    private readonly sessions: Sessions,
    private readonly journal: Journal,
    private readonly host: Host,
  ) {
    this.#signalsKnownUntil = Number(claim.clusterTimeMs);
  }

  get hasPending(): boolean {
    return this.#pending.size > 0;
  }

  /** Returns an estimate of cluster time. */
  now(): number {
    return Number(this.claim.clusterTimeMs) + Math.floor(performance.now() - this.#claimedAt);
  }

  add(wait: Wait, onEnd: (outcome: Outcome) => void): void {
    this.#pending.set(wait, onEnd);
  }

  close(): void {
    this.#pending.clear();
    clearTimeout(this.#timer);
  }

  /** Takes the next action. It is called whenever the handler has reacted to everything so far. */
  check(): void {
    if (this.#isBusy || !this.#pending.size) return;
    const due = this.#firstDue();
    if (due) this.#end(due.wait, due.signal);
    else if (this.#leftMs() > MIN_SUSPENSION_MS && this.host.isIdle()) this.#run(this.#suspend());
    else {
      this.#timer ??= setTimeout(
        () => {
          this.#timer = undefined;
          if (!this.#isBusy) this.#run(this.#signals().length ? this.#read() : Promise.resolve());
        },
        Math.max(1, Math.min(POLL_MS, this.#leftMs())),
      );
    }
  }

  /** Leaves the worker. The cluster holds the task for as long as it is paused. */
  suspendForPause(): void {
    if (this.#isBusy) return;
    this.isSuspending = true;
    const request = { timeoutMs: 1n, keepConcurrency: true };
    this.#run(Promise.all([this.host.flushOutput(), this.#read()]).then(() => this.#leave(request)));
  }

  #run(action: Promise<void>): void {
    this.#isBusy = true;
    void action
      .catch((error: unknown) => this.host.onError(error))
      .then(() => {
        this.#isBusy = this.isSuspending = false;
        this.host.onIdle();
      });
  }

  #signals(): string[] {
    return [...new Set([...this.#pending.keys()].flatMap((wait) => wait.signal ?? []))];
  }

  #leftMs(): number {
    return [...this.#pending.keys()].reduce((first, wait) => Math.min(first, wait.deadline), Infinity) - this.now();
  }

  /** Returns the wait that was the first to end, and its signal unless it has timed out. */
  #firstDue(): { wait: Wait; signal: Entry | undefined; at: number } | undefined {
    const oldest = new Map(this.journal.unread.toReversed().map((entry) => [entry.signal, entry]));
    const now = this.#signals().length ? this.#signalsKnownUntil : this.now();
    let first;
    for (const wait of this.#pending.keys()) {
      let signal = wait.signal === undefined ? undefined : oldest.get(wait.signal);
      let at = signal ? signal.writtenUnixMs + Number(this.claim.clusterTimeMs - this.claim.claimedUnixMs) : Infinity;
      // The cluster itself rejects the late decision of an approval.
      if (at > wait.deadline && !signal?.signal.startsWith("$")) [signal, at] = [undefined, wait.deadline];
      const isEarlier =
        !first || at < first.at || (at === first.at && (signal?.number ?? 0) < (first.signal?.number ?? 0));
      if ((signal || at <= now) && isEarlier) first = { wait, signal, at };
    }
    return first;
  }

  #end(wait: Wait, signal: Entry | undefined): void {
    const { key } = wait;
    if (key === undefined) {
      this.#pending.get(wait)?.({ timedOut: true });
      this.#pending.delete(wait);
      this.host.onIdle();
      return;
    }
    this.#isBusy = true;
    this.journal.command(async () => {
      const request = { ...this.journal.lease, key, signals: [signal?.signal ?? NO_SIGNAL], timeoutMs: 0n };
      const { ended } = await this.sessions.write(pb.Waits.method.suspend, request);
      if (signal) this.journal.unread.splice(this.journal.unread.indexOf(signal), 1);
      this.#pending.get(wait)?.(
        ended?.state === pb.JournalState.WAITED ? { value: pb.bufferOf(ended.outcome) } : { timedOut: true },
      );
      this.#pending.delete(wait);
      this.#isBusy = false;
    });
  }

  async #read(): Promise<void> {
    const now = this.now();
    await this.journal.read();
    this.#signalsKnownUntil = now;
  }

  async #suspend(): Promise<void> {
    await this.host.flushOutput();
    await this.#read();
    const leftMs = this.#leftMs();
    if (leftMs <= 0 || this.#firstDue() || !this.host.isIdle()) return;
    this.isSuspending = true;
    // The cluster can take a run for deadlocked if it lists only locks and other runs, so those come last.
    const signals = this.#signals().sort((one, other) => Number(FROM_RUNS.test(one)) - Number(FROM_RUNS.test(other)));
    await this.#leave({
      signals: signals.slice(0, MAX_SHOWN_SIGNALS),
      timeoutMs: leftMs === Infinity ? undefined : BigInt(Math.min(leftMs, MAX_SUSPENSION_MS)),
    });
  }

  async #leave(terms: { signals?: string[]; timeoutMs: bigint | undefined; keepConcurrency?: boolean }): Promise<void> {
    const request = { ...this.journal.lease, ...terms, journalLength: BigInt(this.journal.length) };
    const { ended } = await this.sessions.write(pb.Waits.method.suspend, request);
    if (!ended) this.host.onSuspended();
  }
}
