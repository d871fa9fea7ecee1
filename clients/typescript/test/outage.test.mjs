// Locks whose release or wait ends while the cluster cannot be reached. Their TTL outlasts the tests.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, CoordError } from "coord-sdk";

const ttlMs = 3_600_000;
const waitMs = 30_000;
const [host, port] = process.env.COORD_ENDPOINTS.split(":");

/** Returns a client behind a relay that can fail, and one that is connected directly. */
async function setUp(t, timeoutMs) {
  const [near, far] = [new Set(), new Set()];
  const relay = {
    isDown: false,
    /** The node does not notice this, so it keeps the client's waiter. */
    fail() {
      relay.isDown = true;
      for (const socket of near) socket.destroy();
    },
  };
  const server = createServer((socket) => {
    if (relay.isDown) return void socket.destroy();
    const upstream = connect(Number(port), host);
    near.add(socket.on("error", () => undefined));
    far.add(upstream.on("error", () => undefined));
    socket.pipe(upstream, { end: false }).pipe(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const client = new Client({ endpoints: `127.0.0.1:${server.address().port}`, timeoutMs });
  const other = new Client();
  t.after(async () => {
    await Promise.all([client.close(), other.close()]);
    for (const socket of [...near, ...far]) socket.destroy();
    server.close();
  });
  return { relay, client, other, name: randomUUID() };
}

/** Gives a waiter time to reach the node. If it is late, the test passes without proving anything. */
const letItQueue = () => sleep(500);

describe("a lock in an outage", { concurrency: true }, () => {
  it("is freed once the cluster can be reached, and a newer grant stays", async (t) => {
    const { relay, client, other, name } = await setUp(t);
    const lock = await client.lock(name, { ttlMs });
    relay.fail();
    await lock.release();
    relay.isDown = false;
    const newer = await client.lock(name, { ttlMs, waitMs });
    await lock.release();
    assert.equal(await other.put(name, "still held", { fence: newer }), true);
  });

  it("reports its loss at the release, unless the caller has watched for it", async (t) => {
    const { relay, client, other, name } = await setUp(t);
    const unwatched = await client.lock(name, { ttlMs: 2_000 });
    const watched = await client.lock(`${name}/watched`, { ttlMs: 2_000 });
    assert.ok(watched.abortSignal instanceof AbortSignal);
    relay.fail();
    await other.lock(watched.name, { waitMs });
    await other.lock(name, { waitMs });
    await watched.release();
    await assert.rejects(unwatched.release(), { reason: "LOCK_NOT_HELD", message: /was lost before its release/ });
  });

  it("does not go to a waiter that has failed", async (t) => {
    const { relay, client, other, name } = await setUp(t, 1_000);
    const first = await other.lock(name);
    const failed = assert.rejects(client.lock(name, { ttlMs, waitMs: 2_000 }));
    await letItQueue();
    relay.fail();
    await first.release();
    await failed;
    relay.isDown = false;
    await other.lock(name, { waitMs });
  });

  it("does not go to the waiter of a closed client", async (t) => {
    const { client, other, name } = await setUp(t);
    const first = await other.lock(name);
    const failed = assert.rejects(client.lock(name, { ttlMs }), { constructor: CoordError, reason: "CLOSED" });
    await letItQueue();
    await Promise.all([client.close(), first.release(), failed]);
    await other.lock(name, { waitMs });
  });
});
