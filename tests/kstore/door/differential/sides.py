"""One server of the differential test, and its answers without what may differ."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from kcore.etcd import messages as pb
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError

PATIENCE_S = 60.0
_MEASURES = (None, 'version', 'create_revision', 'mod_revision', 'value')


class Side:
    def __init__(self, name: str, client: Client) -> None:
        self.name, self._client = name, client
        self._renewals, self._watch = client.stream('Lease/LeaseKeepAlive'), client.stream('Watch/Watch')
        self.events: defaultdict[int, list[Any]] = defaultdict(list)
        """By watch id: its events since they were last compared, and the revision if a compaction has ended it."""

    async def ask(self, name: str, request: Any) -> Any:
        """The response, or the code and text of the error."""
        try:
            if name == 'Watch/Watch':
                self._watch.send(request)
                while (response := await self._read_watch()) is None:
                    pass
            elif name == 'Lease/LeaseKeepAlive':
                self._renewals.send(request)
                response = await self._renewals.read()
            else:
                response = await self._client.call(name, request)
        except GrpcError as e:
            return e.code.name, str(e)
        except OSError as e:
            return 'no answer', f'{self.name}: {e}'
        return _normal(request, response)

    async def read_events(self, enough: Callable[[], bool]) -> None:
        with contextlib.suppress(TimeoutError):  # the comparison shows what is missing
            async with asyncio.timeout(PATIENCE_S):
                while not enough():
                    await self._read_watch()

    async def _read_watch(self) -> Any:
        """Read one response. Returns it if it answers a request. How events are batched does not count."""
        response = await self._watch.read()
        if response.compact_revision:
            self.events[response.watch_id].append(_normal(None, response))
        elif response.events:
            self.events[response.watch_id] += response.events
        else:
            return response
        return None


def _normal(request: Any, response: Any) -> Any:
    """Reduce ids, terms and times to whether they are there, and sort what etcd leaves in any order."""
    header = response.header
    for name in ('cluster_id', 'member_id', 'raft_term'):
        if getattr(header, name):
            setattr(header, name, 1)
    if isinstance(response, pb.RangeResponse):
        _order_ties(request, response)
    elif isinstance(response, pb.TxnResponse):
        for op, done in zip(request.success if response.succeeded else request.failure, response.responses):  # noqa: B905
            kind = op.WhichOneof('request')
            _normal(getattr(op, kind), getattr(done, kind.replace('request', 'response')))
    elif isinstance(response, pb.LeaseTimeToLiveResponse):
        response.keys.sort()
        if 0 < response.grantedTTL - response.TTL < 86400:
            response.TTL = response.grantedTTL - 1
    elif isinstance(response, pb.LeaseLeasesResponse):
        response.leases.sort(key=lambda lease: lease.ID)
    return response


def _order_ties(request: Any, response: Any) -> None:
    """etcd's sort is not stable. Where the limit cuts through equal keys, only their measure is compared."""
    if not (measure := _MEASURES[request.sort_target]) or not response.kvs:
        return
    measures = [getattr(kv, measure) for kv in response.kvs]
    for kv in response.kvs:
        if response.more and getattr(kv, measure) == measures[-1]:
            kv.CopyFrom(pb.KeyValue(**{measure: measures[-1]}))
    if measures == sorted(measures, reverse=request.sort_order == pb.RangeRequest.DESCEND):
        response.kvs.sort(key=lambda kv: (getattr(kv, measure), kv.key))
