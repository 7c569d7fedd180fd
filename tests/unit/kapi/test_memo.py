"""A memo does not keep its entries for ever."""

import asyncio

from kapi.memo import EXPIRY_S, BoundedCache, expire_memos
from kcore.meta import patterns
from kcore.sim import World
from kcore.tasks import start_detached, stop


def test_a_memo_is_emptied_in_every_period():
    async def main():
        expiry = start_detached('expiry', expire_memos())
        memo = BoundedCache[str, int]()
        await asyncio.sleep(1)
        for namespace in 'ab':
            memo.keep(namespace, 1)
            compiled = patterns._compiled(namespace)
            await asyncio.sleep(EXPIRY_S / 2)
            assert memo == {namespace: 1}
            await asyncio.sleep(EXPIRY_S / 2)
            assert memo == {}
            assert patterns._compiled.cache_info().currsize == 0
            assert patterns._compiled(namespace) is not compiled, 'the library has a cache of its own'
        await stop(expiry)

    World(1).run(main())
