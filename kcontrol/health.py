"""The manager's own HTTP port: /healthz (whole and by controller), /metrics, /debug/queues.

A controller is healthy unless one of its reconciles has run for too long. It is also healthy while another process
leads.
"""

import asyncio
from collections.abc import Mapping
from contextlib import AsyncExitStack
from typing import Protocol

import orjson
from aiohttp import web

from kclient.election import LeaderElector
from kcontrol.metrics import Metrics
from kcontrol.runner import Runner
from kcore.env import Env
from kcore.metrics import CONTENT_TYPE, scrape
from kcore.network.serving import serving_app
from kcore.tasks import start_essential


class Observed(Protocol):
    """The parts of the manager that this port reports."""

    metrics: Metrics
    electors: dict[str, LeaderElector]
    runner: Runner | None

    def stuck(self) -> dict[str, bool]: ...


def _health(stuck: Mapping[str, bool], *, verbose: bool) -> web.Response:
    """A health response in upstream's form: `ok`, or a line for each part."""
    bad = any(stuck.values())
    if not bad and not verbose:
        return web.Response(text='ok')
    lines = [f'[-]{name} failed: in work for too long' if is_ else f'[+]{name} ok' for name, is_ in stuck.items()]
    last = 'healthz check failed' if bad else 'healthz check passed'
    return web.Response(status=500 if bad else 200, text='\n'.join([*lines, last, '']))


async def serve_health(group: asyncio.TaskGroup, address: str, env: Env, manager: Observed) -> tuple[str, int]:
    """Listen and serve in `group`. Returns the bound address. Raises OSError when the port is taken."""

    async def healthz(request: web.Request) -> web.Response:
        return _health(manager.stuck(), verbose='verbose' in request.query)

    async def livez(_: web.Request) -> web.Response:
        return web.Response(text='ok')

    async def healthz_of(request: web.Request) -> web.Response:
        stuck = manager.stuck()
        name = request.match_info['name']
        if name not in stuck:
            return web.Response(status=404, text=f'{name}: no such controller runs here\n')
        return _health({name: stuck[name]}, verbose=False)

    async def metrics(_: web.Request) -> web.Response:
        return web.Response(body=await scrape(manager.metrics.registry), headers={'Content-Type': CONTENT_TYPE})

    async def queues(_: web.Request) -> web.Response:
        body = {
            'leading': {name: elector.leading for name, elector in manager.electors.items()},
            'queues': manager.runner.debug() if manager.runner is not None else {},
        }
        return web.Response(body=orjson.dumps(body, option=orjson.OPT_INDENT_2), content_type='application/json')

    app = web.Application()
    app.router.add_get('/healthz', healthz)
    app.router.add_get('/healthz/{name}', healthz_of)
    app.router.add_get('/livez', livez)
    app.router.add_get('/readyz', healthz)
    app.router.add_get('/metrics', metrics)
    app.router.add_get('/debug/queues', queues)
    server = AsyncExitStack()
    bound = await server.enter_async_context(serving_app(env.net, app, address))

    async def hold() -> None:
        async with server:
            await asyncio.Event().wait()

    start_essential(group, 'health', hold())
    return bound
