"""Starts the hub's controllers when the first member joins. Until then nothing is imported, watched or polled."""

import asyncio

from kcontrol.controller import Ctx, loop
from kcontrol.templates import FEDERATION_CONTROLLER
from kcore.contracts.federation import NAMESPACE
from kcore.meta.gvk import NAMESPACES


@loop(FEDERATION_CONTROLLER, needs=[NAMESPACES])
async def run(c: Ctx) -> None:
    is_hub = asyncio.Event()
    c.informer(NAMESPACES).on_change(lambda old, new: is_hub.set() if c.get(NAMESPACES, NAMESPACE) else None)
    if not is_hub.is_set():
        c.templates.known.set()
        await is_hub.wait()
    from kcontrol.federation import service  # noqa: PLC0415

    await service.run(c)
