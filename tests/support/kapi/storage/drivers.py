"""Helpers that update and watch a storage driver."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from kapi.storage.base import Batch, Event, Versioned
from tests.lab.waiting import WITHIN_S

PODS = '/registry/pods/'


async def take(watch: AsyncIterator[Batch], count: int) -> list[Event]:
    """The next `count` events, whatever batches they come in."""
    found: list[Event] = []
    async with asyncio.timeout(WITHIN_S):
        while len(found) < count:
            found += (await anext(watch)).events
    assert len(found) == count
    return found


def setting(new: bytes) -> Any:
    async def change(_: Versioned) -> bytes:
        return new

    return change
