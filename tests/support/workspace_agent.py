"""An agent that checks what a deployed worker's sandbox allows. Tests copy this file there."""

from agentnode import Agent, Context

agent = Agent(queue="build")

SCRIPT = """
git init --quiet
for folder in . "$HOME"; do
  cp /bin/true "$folder/program"
  "$folder/program"
done
python3 -m venv --without-pip .venv
[ "$(stat --file-system --format=%T .)" != tmpfs ] || { echo 'not on a disk' >&2; exit 1; }
"""


@agent.task(max_attempts=1)
async def build(ctx: Context) -> str:
    async with ctx.workspace() as root:
        await ctx.exec(["sh", "-ec", SCRIPT], cwd=root, check=True)
        report = "import os; print('built in', *os.getcwd().split('/')[1:3])"
        return (await ctx.exec([".venv/bin/python", "-c", report], cwd=root, check=True)).stdout
