"""The process that prints to the terminal of `kctl server` or `kctl agent`: the greeting, then the cluster's health."""

import asyncio
import gc
from dataclasses import replace
from functools import partial
from typing import NoReturn

from kclient.errors import ClientError
from kcore import log
from kcore.env import Env
from kcore.tasks import start_restarting
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import overview
from kubeling.cluster.machines.greeting import Greeting, say
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.reports.checks import local_parts
from kubeling.cluster.reports.health import Part
from kubeling.cluster.reports.narrator import narrate
from kubeling.cluster.settings.layout import MachineLayout
from kubeling.cluster.supervisor import terminal_supervisor
from kubeling.cluster.supervisor.child import detach, fork
from kubeling.cluster.supervisor.terminal_supervisor import NARRATOR

EXPLAIN_S = 5.0
"""The pause before each look at all servers. There are looks only after news, and while a server has a fault."""


def parts(layout: MachineLayout, env: Env) -> list[Part]:
    """This machine's parts, and those of the other servers that it talks to. Raises ClusterError.

    They are named as `kctl cluster kill` takes them.
    """
    found = [replace(part, name=f'{layout.machine}/{part.name}') for part in local_parts(layout)]
    roster = Roster.load(layout, env)
    for name, server in roster.servers.items():
        if name != layout.machine:
            if layout.settings.stores:
                found.append(Part(f'{name}/store-1', 'store', roster.store(server)))
            found.append(Part(f'{name}/api-1', 'api', roster.api(server)))
    return found


def start(layout: MachineLayout, env: Env, *, greet: bool) -> int:
    """Fork the narrator, and return its process id. The supervisor itself has no event loop."""
    greeting = None
    if greet:
        say(f'✓ {layout.machine} at {layout.ip}; data and logs are in {layout.data}')
        greeting = Greeting(layout, env)

    def main() -> int:
        gc.freeze()  # keeps the collector from copying what the supervisor has imported
        detach()
        log.setup(NARRATOR, level='error')  # the warnings of a client say in many lines what it says in one
        asyncio.run(_tell(layout, greeting, env))
        return 0

    return fork(NARRATOR, layout.data, main)


async def _tell(layout: MachineLayout, greeting: Greeting | None, env: Env) -> None:
    if greeting:
        try:
            await greeting.run()
        except (ClusterError, ClientError) as e:
            say(f'! {e}')
    news = asyncio.Event()

    def tell(text: str) -> None:
        terminal_supervisor.say(env, text)
        news.set()

    async with asyncio.TaskGroup() as group:
        if layout.settings.stores:
            start_restarting(group, 'refusals', partial(_explain_refusals, layout, news, env), env)
        await narrate(layout, partial(parts, layout, env), env, tell)


async def _explain_refusals(layout: MachineLayout, news: asyncio.Event, env: Env) -> NoReturn:
    """Print the reason and the way back when servers refuse each other. A check of one part cannot tell those."""
    told = ''
    while True:
        await news.wait()
        await asyncio.sleep(EXPLAIN_S)
        news.clear()
        found = await overview.servers(layout, env)
        refusal = found.refusal()
        if refusal and refusal != told:
            say(f'! {refusal}')
        told = refusal
        if refusal or found.silent:  # a server that is away may return with another disk
            news.set()
