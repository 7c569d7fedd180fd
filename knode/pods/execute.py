"""Runs a command in a container and captures its output: exec probes and exec hooks."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence

from knode.runtime.driver import ContainerRecord, Handle, RuntimeDriver, Streams

OUTPUT_BYTES_MAX = 10 * 1024
"""Most bytes kept of a probe's or hook's output. The rest is read and dropped."""


async def capture(
    driver: RuntimeDriver, handle: Handle, record: ContainerRecord, argv: Sequence[str]
) -> tuple[int, str]:
    """Run a command, and return its exit code and the start of its output. Raises ShimError. Cancelling kills it."""
    loop = asyncio.get_running_loop()
    read, write = os.pipe()
    os.set_blocking(read, False)
    null = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    kept = bytearray()

    def drain() -> None:
        try:
            while data := os.read(read, 1 << 16):
                kept.extend(data[: OUTPUT_BYTES_MAX - len(kept)])
        except BlockingIOError:
            return
        loop.remove_reader(read)

    loop.add_reader(read, drain)
    try:
        code = await driver.exec(handle, record.id, argv, Streams(null, write, write))
        drain()
        return code, kept.decode(errors='replace')
    finally:
        loop.remove_reader(read)
        for fd in (read, write, null):
            os.close(fd)
