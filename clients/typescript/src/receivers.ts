/**
 * Parks a run whose signal would go to a wait that the handler has abandoned.
 *
 * A race does not cancel its losers, and nothing tells a promise that it has lost. So a wait counts
 * as *passed* if the handler awaited it, and then made another call while it was pending. Its signal
 * counts as received once the handler reacts with a call, or awaits the same promise again.
 */

import type { Execution } from "./execution.js";
import { type Scope, currentScope } from "./scope.js";

interface Receiver {
  signal: string;
  /** The moments in which it was called, and in which it was last awaited. */
  calledAt: object;
  awaitedAt?: object;
  isPassed?: boolean;
  /** The turn in which it got its signal. */
  endedIn?: Scope | undefined;
}

/** Returns the promise, which now calls `listener` whenever it is awaited or gets a callback. */
export function whenAwaited<T>(promise: Promise<T>, listener: () => void): Promise<T> {
  const then: Promise<T>["then"] = (onValue, onError) => {
    listener();
    return Promise.prototype.then.call(promise, onValue, onError) as Promise<never>;
  };
  // `await` bypasses the `then` of a promise whose constructor is Promise.
  void Object.defineProperty(promise, "constructor", { value: undefined });
  return Object.defineProperty(promise, "then", { value: then });
}

export class Receivers {
  /** The waits that are pending, or whose signal the handler may not have received. */
  readonly #open = new Set<Receiver>();

  constructor(private readonly execution: Execution) {}

  /** Returns the promise of `wait`, and notes whenever it is awaited. */
  watch<T>(signal: string, wait: (receiver: Receiver) => Promise<T>): Promise<T> {
    const receiver: Receiver = { signal, calledAt: this.execution.moment };
    return whenAwaited(wait(receiver), () => {
      receiver.awaitedAt = this.execution.moment;
      receiver.isPassed = false;
      if (receiver.endedIn) this.#open.delete(receiver);
    });
  }

  begin(receiver: Receiver, id: string): void {
    const { signal, calledAt } = receiver;
    const rival = [...this.#open].find((one) => one.signal === signal && one.calledAt !== calledAt);
    if (rival && !this.execution.history.isKept(`rival ${id}`)) {
      const problem = rival.endedIn
        ? "has consumed one after the handler had moved on"
        : "is still pending, and would consume it";
      const remedy = "Use timeoutMs instead of a race, or await the earlier promise again";
      this.execution.park({
        reason: `an earlier wait for signal "${signal}" ${problem}. ${remedy}`,
        keep: [`rival ${id}`],
      });
    } else for (const one of this.#open) if (one.signal === signal && one.endedIn) this.#open.delete(one);
    this.#open.add(receiver);
  }

  end(receiver: Receiver, hasSignal: boolean): void {
    if (hasSignal && receiver.isPassed) receiver.endedIn = currentScope();
    else this.#open.delete(receiver);
  }

  /** Notes that the handler makes a durable call. */
  noteCall(): void {
    for (const one of this.#open) {
      if (!one.endedIn) one.isPassed ||= one.awaitedAt !== undefined && one.awaitedAt !== this.execution.moment;
      else if (one.endedIn === currentScope()) this.#open.delete(one);
    }
  }
}
