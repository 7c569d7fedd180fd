"""The optimistic loops of update and delete, shared by every driver: read, decide, write if unchanged, again.

A driver supplies three primitives: a fresh read, a conditional put and a conditional delete. Each conditional
primitive answers with the written revision, or None when the value had changed. A put that has learnt the current
value returns that instead of None, which saves the read.

Each failed attempt means that another write has succeeded. As in Kubernetes, only the request's deadline ends a loop.
"""

from collections.abc import Awaitable, Callable

from kapi.storage.base import Change, Check, Versioned

Read = Callable[[str], Awaitable[Versioned]]
PutIf = Callable[[Versioned, bytes], Awaitable[int | Versioned | None]]
DeleteIf = Callable[[Versioned], Awaitable[int | None]]


async def update_loop(key: str, change: Change, origin: Versioned | None, read: Read, put_if: PutIf) -> Versioned:
    """Read, change and conditionally write a key, until the write succeeds.

    Raises KeyMissing (from `read`), and whatever `change` raises on a fresh value.
    """
    current, fresh = (origin, False) if origin is not None else (await read(key), True)
    while True:
        try:
            value = await change(current)
        except Exception:
            if fresh:
                raise
            # A refusal founded on a stale value proves nothing; unless the value was current after all.
            latest = await read(key)
            if latest.rv == current.rv:
                raise
            current = latest
            fresh = True
            continue
        if value == current.value:
            if fresh:
                return current
            latest = await read(key)
            if latest.rv == current.rv:
                return current
            current = latest
            fresh = True
            continue
        outcome = await put_if(current, value)
        if isinstance(outcome, int):
            return Versioned(key, value, outcome)
        current = outcome or await read(key)
        fresh = True


async def delete_loop(
    key: str, check: Check | None, origin: Versioned | None, read: Read, delete_if: DeleteIf
) -> Versioned:
    """Read, check and conditionally delete a key, until the deletion succeeds.

    Raises KeyMissing (from `read`), and whatever `check` raises on a fresh value.
    """
    current, fresh = (origin, False) if origin is not None else (await read(key), True)
    while True:
        try:
            if check is not None:
                check(current)
        except Exception:
            if fresh:
                raise
            current = await read(key)
            fresh = True
            continue
        rv = await delete_if(current)
        if rv is not None:
            return Versioned(key, current.value, rv)
        current = await read(key)
        fresh = True
