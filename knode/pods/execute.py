"""Runs a command in a container and captures its output: exec probes and exec hooks.

As with containerd, the result comes only when every process has closed the command's output, and a timeout kills the
command but not its children. Source: containerd's internal/cri/server/container_execsync.go, k8s.io/cri-client.
"""

import asyncio
import os
from collections.abc import Sequence

from kcore.env.readiness import watch_readable
from knode.runtime.driver import ContainerRecord, Handle, RuntimeDriver, Streams

OUTPUT_BYTES_MAX = 10 * 1024
"""Most bytes kept of a probe's or hook's output. The rest is read and dropped."""
RUNTIME_TIMEOUT_S = 120.0
"""How long after a command's timeout a kubelet still waits for its output to be closed."""


async def capture(
    driver: RuntimeDriver,
    handle: Handle,
    record: ContainerRecord,
    argv: Sequence[str],
    *,
    timeout_s: float | None = None,
) -> tuple[int, str]:
    """Run a command, and return its exit code and the start of its output. Cancelling kills it.

    Raises ShimError and TimeoutError.
    """
    read, write = os.pipe()
    os.set_blocking(read, False)
    null = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    kept = bytearray()
    closed = asyncio.Event()

    def drain() -> None:
        try:
            while data := os.read(read, 1 << 16):
                kept.extend(data[: OUTPUT_BYTES_MAX - len(kept)])
        except BlockingIOError:
            return
        closed.set()
        watcher.close()

    watcher = watch_readable(read, drain)
    try:
        async with asyncio.timeout(None if timeout_s is None else timeout_s + RUNTIME_TIMEOUT_S):
            try:
                async with asyncio.timeout(timeout_s):
                    code = await driver.exec(handle, record.id, argv, Streams(null, write, write), spare_children=True)
            except TimeoutError:
                code = None
            finally:
                os.close(write)
            drain()
            await closed.wait()
        if code is None:
            raise TimeoutError
        return code, kept.decode(errors='replace')
    finally:
        watcher.close()
        for fd in (read, null):
            os.close(fd)
