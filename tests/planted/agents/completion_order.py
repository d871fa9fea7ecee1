"""The results of concurrent steps are collected as they finish, and paired with the inputs."""

import asyncio

from agentnode import Agent, Context
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
site = Service()


async def translate(text: str, language: str) -> str:
    await asyncio.sleep({"de": 1.0, "fr": 1.2, "ja": 1.5}[language])
    return f"{text} in {language}"


@mistaken.task()
async def localize(ctx: Context, text: str, languages: list[str]) -> None:
    texts = []

    async def add(language: str) -> None:
        texts.append(await ctx.step(translate, text, language))

    await asyncio.gather(*map(add, languages))
    await post_once(ctx, site, dict(zip(languages, texts, strict=True)), key="upload")


@corrected.task(name="localize")
async def localize_corrected(ctx: Context, text: str, languages: list[str]) -> None:
    texts = await asyncio.gather(*(ctx.step(translate, text, one) for one in languages))
    await post_once(ctx, site, dict(zip(languages, texts, strict=True)), key="upload")


async def scenario(cluster, agent):
    site.clear()
    cluster.work(agent)
    await (await localize.submit("Hello", ["de", "fr", "ja"])).result()
    assert site.ledger == [{"de": "Hello in de", "fr": "Hello in fr", "ja": "Hello in ja"}]
