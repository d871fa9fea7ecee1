/**
 * The thread that renews a worker's leases and session, so that a handler which blocks the event
 * loop keeps its task. It stops once the main thread has been silent for `maxBlockedMs`.
 *
 * It also sends heartbeats for a lost lease until the worker drops it. The cluster rejects them,
 * but holds back the run's locks and its retry for as long as they arrive.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import type { Access } from "./credentials.js";
import * as pb from "./protocol.js";
import { Transport } from "./transport.js";

export interface KeeperSettings {
  access: Access;
  leaseMs: number;
  maxBlockedMs: number;
  periodMs: number;
  patienceMs: number;
}

/** Leases have numbers that the worker assigns. Any message shows that its event loop is running. */
export interface ToKeeper {
  sessionId?: bigint;
  hold?: [number, string, bigint][];
  drop?: number[];
}

export interface FromKeeper {
  term?: bigint | undefined;
  lost: [number, string][];
  /** Whether the heartbeats for these leases have stopped. */
  areDropped: boolean;
  /** Whether the task of each renewed lease is paused. */
  pauses: [number, boolean][];
}

// A lease does not expire while the cluster has no leader, so the worker gives up only much later.
const UNCONFIRMED_LEASES = 4;
const port = parentPort as MessagePort;
const { access, leaseMs, maxBlockedMs, periodMs, patienceMs } = workerData as KeeperSettings;
const transport = new Transport(access, periodMs, patienceMs);
const leases = new Map<number, { taskId: string; fencingToken: bigint; renewedAt: number }>();
let heardAt = performance.now();
let session = { id: 0n, renewedAt: 0 };

port.on("message", ({ sessionId, hold = [], drop = [] }: ToKeeper) => {
  heardAt = performance.now();
  if (sessionId) session = { id: sessionId, renewedAt: heardAt };
  for (const [number, taskId, fencingToken] of hold) leases.set(number, { taskId, fencingToken, renewedAt: heardAt });
  for (const number of drop) leases.delete(number);
});

function report(lost: FromKeeper["lost"], term?: bigint, areDropped = false, pauses: FromKeeper["pauses"] = []): void {
  if (areDropped) for (const [number] of lost) leases.delete(number);
  port.postMessage({ lost, term, areDropped, pauses } satisfies FromKeeper);
}

async function renewSession(now: number): Promise<void> {
  const current = session;
  if (!current.id || now - current.renewedAt < leaseMs / 4) return;
  await transport.call(pb.Sessions.method.keepAlive, { sessionId: current.id });
  current.renewedAt = now;
}

async function renewLeases(now: number): Promise<void> {
  const due = [...leases].filter(([, lease]) => now - lease.renewedAt >= periodMs / 2);
  while (due.length) {
    const batch = due.splice(0, 1_000);
    const { header, results } = await transport.call(pb.Tasks.method.heartbeat, {
      items: batch.map(([, lease]) => lease),
    });
    for (const [, lease] of batch) lease.renewedAt = now;
    report(
      batch.flatMap(([number], index) => (results[index]?.error ? [[number, results[index].error.message]] : [])),
      header?.term,
      false,
      batch.map(([number], index) => [number, results[index]?.paused === true]),
    );
  }
}

async function keep(): Promise<never> {
  report([]); // the worker waits for this before it claims tasks
  for (;;) {
    const now = performance.now();
    if (now - heardAt > maxBlockedMs + periodMs) {
      const why = `the event loop was blocked for more than ${maxBlockedMs} ms`;
      const lost = [...leases.keys()].map((number): [number, string] => [number, why]);
      if (lost.length) report(lost, undefined, true);
    } else {
      await Promise.allSettled([renewSession(now), renewLeases(now)]);
      const stale = [...leases].filter(([, lease]) => now - lease.renewedAt > UNCONFIRMED_LEASES * leaseMs);
      if (stale.length) report(stale.map(([number]) => [number, "the cluster could not be reached"]));
    }
    await sleep(Math.max(10, now + periodMs - performance.now()));
  }
}

void keep();
