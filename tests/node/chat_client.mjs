// Drives the real chat clients for tests/adapters/chat_endpoint/test_clients.py.
// Each line of input is a command, and the reply has the client's messages. Without an origin,
// HTTP requests travel over the same pipes, so that the server can run on virtual time.
import { createInterface } from "node:readline";
import { HttpAgent } from "@ag-ui/client";
import {
  AbstractChat,
  DefaultChatTransport,
  lastAssistantMessageIsCompleteWithApprovalResponses,
  validateUIMessages,
} from "ai";

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const read = async () => JSON.parse((await lines.next()).value ?? "null");
const write = (value) => process.stdout.write(`${JSON.stringify(value)}\n`);
const origin = process.argv[2] ?? "";
const AsyncFunction = (async () => {}).constructor;
let warnings = [];
console.warn = (...words) => warnings.push(words.join(" "));

if (!origin) {
  globalThis.fetch = async (url, { method = "GET", body = "" } = {}) => {
    write({ request: { method, url, body } });
    const { status, text } = await read();
    const headers = { "content-type": "text/event-stream" };
    return new Response(status === 204 ? null : text, { status, headers });
  };
}

function runSnippet(snippet, result, names) {
  return new AsyncFunction(...Object.keys(names), `${snippet}\nreturn ${result};`)(...Object.values(names));
}

async function vercel(id, snippet) {
  const names = { id, origin, DefaultChatTransport, lastAssistantMessageIsCompleteWithApprovalResponses };
  const { messages, resume, ...options } = await runSnippet(snippet, "options", names);
  if (messages.length) await validateUIMessages({ messages });
  const state = {
    messages,
    status: "ready",
    snapshot: (value) => structuredClone(value),
    pushMessage: (message) => state.messages.push(message), // without a copy, as in useChat
    popMessage: () => state.messages.pop(),
    replaceMessage: (index, message) => (state.messages[index] = structuredClone(message)),
  };
  let finished;
  const chat = new AbstractChat({ ...options, state, onFinish: () => finished?.() });
  if (resume) await chat.resumeStream();
  return {
    state,
    say: (text) => chat.sendMessage({ text }),
    retry: () => chat.sendMessage(),
    decide(approved) {
      const { approval } = chat.lastMessage.parts.find((part) => part.state === "approval-requested");
      chat.addToolApprovalResponse({ id: approval.id, approved });
      return new Promise((resolve) => (finished = resolve));
    },
  };
}

async function agUi(id, snippet) {
  const agent = await runSnippet(snippet, "agent", { id, origin, HttpAgent });
  const state = { messages: agent.messages };
  let last;
  async function run(parameters) {
    last = parameters;
    state.error = undefined;
    const onRunErrorEvent = ({ event }) => void (state.error = event);
    await agent.runAgent(parameters, { onRunErrorEvent }).catch((error) => (state.error = error));
    state.messages = agent.messages;
  }
  return {
    state,
    say(content) {
      agent.addMessage({ id: crypto.randomUUID(), role: "user", content });
      return run({ resume: agent.pendingInterrupts.map(({ id }) => ({ interruptId: id, status: "cancelled" })) });
    },
    retry: () => run(last),
    decide(approved) {
      const answer = { status: "resolved", payload: { approved } };
      return run({ resume: agent.pendingInterrupts.map(({ id }) => ({ interruptId: id, ...answer })) });
    },
  };
}

let client;
for (let command; (command = await read()); ) {
  const [name, ...given] = command;
  const open = { vercel, "ag-ui": agUi }[name];
  if (open) client = await open(...given);
  else await client[name](...given);
  write({ messages: client.state.messages, error: client.state.error?.message ?? null, warnings });
  warnings = [];
}
