"""Talks to child processes in a way that works on uvloop and on asyncio's loop."""

import asyncio


async def communicate(child: asyncio.subprocess.Process, data: bytes) -> tuple[bytes, bytes]:
    """Give a child its whole input, and return its output and errors when it has ended.

    With uvloop, `child.communicate(data)` raises RuntimeError if the child has already closed its input.
    """
    assert child.stdin is not None
    if not child.stdin.is_closing():
        child.stdin.write(data)
    child.stdin.close()  # what is buffered is still sent
    return await child.communicate()
