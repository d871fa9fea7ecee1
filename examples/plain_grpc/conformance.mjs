// The handlers of the conformance suite for worker.mjs: see docs/reference/conformance.md.

import { once } from "node:events";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { serve } from "./worker.mjs";

/** Reports to the suite's ledger, and returns its answer. */
async function report(task, point, value = null) {
  const [host, port] = process.env.CONFORMANCE_LEDGER.split(":");
  const ledger = connect(Number(port), host);
  ledger.write(JSON.stringify({ task_id: task.task_id, token: task.fencing_token, point, value }) + "\n");
  for await (const line of createInterface(ledger)) {
    ledger.destroy();
    const answer = JSON.parse(line);
    if ("error" in answer) throw new Error(answer.error);
    return answer.value;
  }
  throw new Error("the ledger closed the connection");
}

const handlers = {
  parts: () => ["tasks", "leases", "failover", "cancellation", "draining"],
  echo: (value) => value,
  work: (_, signal, task) => report(task, "work", task.attempt),
  refuse(message) {
    throw Object.assign(new Error(message), { permanent: true });
  },
  async patient(_, signal, task) {
    await report(task, "started");
    if (!signal.aborted) await once(signal, "abort");
    await report(task, "cancelled");
  },
};

await serve("conformance", handlers, Number(process.env.CONFORMANCE_LEASE_MS));
