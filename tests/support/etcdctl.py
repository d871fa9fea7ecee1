"""The commands of etcdctl for watches, leases and the cluster."""

from __future__ import annotations

import asyncio
import json
import os


async def use_watches_and_leases(*options: str) -> str:
    """Run each command with these options and check its output. Return the list of members."""

    async def start(*words: str) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            *("etcdctl", "--dial-timeout=20s", "--command-timeout=20s", *options, *words),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            env=os.environ | {"ETCDCTL_API": "3"},
        )

    async def run(*words: str) -> str:
        process = await start(*words)
        out, _ = await process.communicate()
        assert process.returncode == 0, out
        return out.decode()

    lease = (await run("lease", "grant", "600")).split()[1]
    written = json.loads(await run("put", "w/a", "1", f"--lease={lease}", "-w", "json"))
    watch = await start("watch", "w/", "--prefix", f"--rev={written['header']['revision']}")
    try:
        assert watch.stdout is not None
        await watch.stdout.readuntil(b"PUT\nw/a\n1\n")
        assert "TTL(600)" in await run("lease", "keep-alive", "--once", lease)
        assert "keys([w/a])" in await run("lease", "timetolive", "--keys", lease)
        assert await run("lease", "list") == f"found 1 leases\n{lease}\n"
        await run("lease", "revoke", lease)
        assert await watch.stdout.readuntil(b"w/a\n") == b"DELETE\nw/a\n"
    finally:
        watch.kill()
        await watch.wait()
    status = json.loads(await run("endpoint", "status", "-w", "json"))[0]["Status"]
    members = await run("member", "list")
    assert f"{status['leader']:x}, started" in members
    return members
