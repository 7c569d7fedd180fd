"""Measures requests to a store on virtual time."""

import asyncio
from collections.abc import Awaitable

ROUND_S = 0.002
"""More than any request takes with this network and disk."""


async def timed(call: Awaitable[object]) -> float:
    began = asyncio.get_running_loop().time()
    await call
    return asyncio.get_running_loop().time() - began
