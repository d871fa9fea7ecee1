/** The wait for interrupted work, which must stop before the locks of its run pass on. */

import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import { currentScope } from "./scope.js";

const commands = new WeakMap<object, Set<ChildProcess>>(); // by the step that has started them

subscribe("child_process", (message) => {
  const step = currentScope()?.step;
  if (!step?.isRunning) return;
  const { process: command } = message as { process: ChildProcess };
  const running = commands.get(step) ?? new Set();
  commands.set(step, running.add(command));
  command.once("exit", () => running.delete(command));
});

/** An abort signal makes `execFile` fail as soon as it has sent SIGTERM, while the command may still run. */
export function hasKilledCommand(step: object): boolean {
  return [...(commands.get(step) ?? [])].some((command) => command.killed);
}

/** Returns false if the work still runs after `timeoutMs`. The wait does not keep the process alive. */
export async function stopsWithin(timeoutMs: number, isRunning: () => boolean): Promise<boolean> {
  for (const end = performance.now() + timeoutMs; isRunning(); await sleep(20, undefined, { ref: false }))
    if (performance.now() >= end) return false;
  return true;
}
