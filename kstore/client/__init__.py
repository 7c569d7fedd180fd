"""The store's client. It reconnects, follows the leader and resends unanswered requests.

    async with StoreClient([('127.0.0.1', 2390)], env) as client:
        await client.put(b'/a', b'1')
        async with client.watch(b'/', b'0') as stream:
            async for batch in stream: ...

Each write carries a request id, so it is applied once however often it is sent. At its deadline a call raises Timeout,
NoLeader or Unreachable, depending on the last failure.

Keys and values are bytes. `end` is exclusive; `prefix_end(prefix)` gives the end of a prefix, NO_END means no end.
"""

from kstore.client.verbs import StoreClient
from kstore.client.watchstream import WatchStream
from kstore.model import prefix_end

__all__ = ['StoreClient', 'WatchStream', 'prefix_end']
