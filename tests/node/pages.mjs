// What the scripts for tests/adapters/chat_endpoint/test_pages.py share. They send that test
// commands on standard output, and it replies with the current origin of its server.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const replies = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const send = fetch;
let origin;

export const PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==";
export const posted = [];
export const fromGuide = (name) => import(pathToFileURL(`${process.argv[2]}/${name}`));

export async function command(name) {
  process.stdout.write(`command ${name}\n`);
  origin = (await replies.next()).value;
  return origin;
}

// Like a reverse proxy in front of the current server. Nothing else can be reached.
export async function proxy(url, options = {}) {
  const { pathname, search } = new URL(url, origin);
  if (!pathname.startsWith("/chat/")) throw new Error(`unexpected request to ${url}`);
  if (options.body) posted.push(JSON.parse(options.body));
  return send(origin + pathname + search, options);
}

export function asAda(url, options = {}) {
  return proxy(url, { ...options, headers: { ...options.headers, cookie: "user=ada" } });
}

// Waits until the assertions of `check` pass.
export async function eventually(check) {
  for (const deadline = Date.now() + 60_000; ; await sleep(20)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export async function run(scenarios) {
  let hasFailed = false;
  for (const [name, scenario] of Object.entries(scenarios)) {
    await scenario(name).catch((error) => {
      hasFailed = true;
      console.error(`Scenario ${name} failed: ${error.stack}`);
    });
  }
  process.stdout.write(hasFailed ? "failed\n" : "passed\n", () => process.exit());
}
