"""The TypeScript guide, with the real generator, compiler and client."""

import re
import shlex

import pytest

from agentnode import Agent, Context
from coord.client import Client
from tests.support.asgi import served
from tests.support.nodejs import NODE_DIR, needs_node, run_node
from tests.support.pages import Page
from tests.support.rpc import local_node
from tests.support.typescript import TSC, needs_typescript
from tests.support.web import web_client

PAGE = Page("guides/http.md", "Call agents from TypeScript")
ADDRESS = "http://127.0.0.1:7700"
COMPILE = shlex.quote(str(TSC)) + " --noEmit --skipLibCheck --module nodenext main.mts"

# Continues the guide's program, as its last paragraph describes.
REST = """
import { createParser } from "eventsource-parser";

await coord.POST("/coord.v1.Waits/Signal", {
  body: { task_id: id, name: "reviewed", value: "Ada" },
});
let text = "";
let after = "0:0";
while (after !== "end") {
  const parser = createParser({
    onEvent(event) {
      if (event.event === "chunk") text += JSON.parse(event.data).value;
      if (event.event === "reset") text = "";
      after = event.id ?? after;
    },
  });
  const { data } = await coord.GET("/events/tasks/{id}", {
    params: { path: { id }, query: { after } },
    parseAs: "stream",
  });
  const sink = new WritableStream<string>({ write: (part) => parser.feed(part) });
  await data!.pipeThrough(new TextDecoderStream()).pipeTo(sink);
}
console.log(text);

const waited = await coord.POST("/coord.v1.Tasks/Wait", {
  body: { task_ids: [id], wait_ms: "30000" },
});
const task = waited.data!.tasks![0];
// @ts-expect-error
if (task.state === "DONE") throw new Error();
console.log(JSON.stringify(task.result));
"""

agent = Agent(queue="support")


@agent.task(durable_output=True)
async def reply(ctx: Context, ticket: int, tone: str) -> dict[str, str]:
    ctx.emit(f"Drafted a {tone} reply to ticket {ticket}. ")
    reviewer = await ctx.wait("reviewed", returns=str)
    ctx.emit("Sent.")
    return {"reviewer": reviewer}


def cuts_the_first_stream(app, streams):
    """A proxy that drops everything after the first chunk of the first stream."""

    async def proxy(scope, receive, send):
        if scope["type"] != "http":
            return
        if is_stream := scope["path"].startswith("/events/"):
            streams.append(scope["query_string"])
        seen = []

        async def hold(message):
            if message["type"] == "http.response.body":
                seen.append(message.get("body", b""))
            else:
                await send(message)

        if not is_stream or len(streams) > 1:
            await app(scope, receive, send)
            return
        await app(scope, receive, hold)
        await send({"type": "http.response.body", "body": b"".join(seen).partition(b"Sent")[0]})

    return proxy


@needs_typescript
@pytest.mark.slow
async def test_the_generated_client_submits_streams_and_waits(tmp_path):
    needs_node()
    (tmp_path / "node_modules").symlink_to(NODE_DIR / "node_modules")
    (generate,), streams = re.findall(r"^npx (.*)", PAGE.text, re.M), []
    async with (
        local_node() as node,
        Client(node.address) as client,
        agent.connect(client),
        agent.serve(),
        web_client(node.address) as web,
        served(lambda _: cuts_the_first_stream(web.app, streams)) as url,
    ):
        program = "".join(PAGE.blocks("typescript")).replace(ADDRESS, url)
        (tmp_path / "main.mts").write_text(program + REST)
        for command in f"node_modules/.bin/{generate.replace(ADDRESS, url)}", COMPILE, "main.mts":
            printed = await run_node(*shlex.split(command), cwd=tmp_path)
    assert printed == 'Drafted a formal reply to ticket 8. Sent.\n{"reviewer":"Ada"}\n'
    assert len(set(streams)) == 2
