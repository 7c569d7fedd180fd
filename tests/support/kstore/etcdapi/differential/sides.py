"""One server of the differential test, and its answers without what may differ."""

import asyncio
import contextlib
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from tests.lab.etcd import EtcdMembers
from tests.lab.waiting import until
from tests.support.ports import free_port

PATIENCE_S = 60.0
_MEASURES = (None, 'version', 'create_revision', 'mod_revision', 'value')


class Side:
    """A process of etcd, or without its program one of our store, and a client of it."""

    def __init__(self, folder: Path, etcd: str | None) -> None:
        self.name = etcd or 'kstore'
        self._data = Path(tempfile.mkdtemp(dir=folder))
        if etcd is None:
            self._port = free_port()
            place = (f'--listen=127.0.0.1:{self._port}', f'--data-dir={self._data}')
            self._command = [sys.executable, '-m', 'kstore', *place, '--compact-age-s=0']
        else:
            members = EtcdMembers([etcd, '--heartbeat-interval=20', '--election-timeout=200'], self._data)
            [self._port] = members.ports
            self._command = members.argv(0)
        self._running = contextlib.ExitStack()
        self._tokens: dict[str, bytes] = {}
        self._starts = 0
        self.events: defaultdict[int, list[Any]] = defaultdict(list)
        """By watch id: its events since they were last compared, and the revision if a compaction has ended it."""

    async def start(self) -> None:
        """Start the process, and wait until it has a leader."""
        log = self._running.enter_context(self._data.with_suffix('.log').open('ab'))
        command = [*self._command, '--bcrypt-cost=4']
        process = self._running.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        self._running.callback(process.kill)
        self._starts += 1
        await until(self._connect, within_s=PATIENCE_S, every_s=0.05)

    async def _connect(self) -> bool:
        try:
            self._client = await Client.connect(Env.real(), '127.0.0.1', self._port)
            self._running.callback(self._client.close)
            await self._client.call('KV/Range', key=b'a')
        except OSError:
            return False
        except GrpcError as e:
            if 'user name is empty' not in str(e):
                return False
        self._renewals = self._client.stream('Lease/LeaseKeepAlive')
        self._watch = self._client.stream('Watch/Watch')
        return True

    def kill(self) -> None:
        self._running.close()

    async def log_in(self, user: str) -> None:
        self._client.metadata = {}
        self._tokens[user] = (await self._client.call('Auth/Authenticate', name=user, password=user)).token.encode()

    async def ask(self, name: str, request: Any, user: str = '') -> Any:
        """The response, or the code and text of the error. Streams have no user."""
        self._client.metadata = {b'token': self._tokens[user]} if user else {}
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
        if self._starts > 1 and isinstance(response, pb.LeaseTimeToLiveResponse) and response.TTL > 0:
            response.TTL = min(response.TTL, response.grantedTTL - 1)  # a restarted etcd adds an election timeout
        return _normal(request, response)

    async def wait_until_deleted(self, key: bytes) -> None:
        await until(lambda: self._client.call('KV/Range', key=key), lambda found: not found.count, every_s=0.1)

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
    elif isinstance(response, pb.AuthRoleGetResponse):
        response.perm.sort(key=lambda permission: (permission.key, permission.range_end, permission.permType))
    elif isinstance(response, pb.LeaseLeasesResponse):
        response.leases.sort(key=lambda lease: lease.ID)
    return response


def _order_ties(request: Any, response: Any) -> None:
    """etcd's sort is not stable. Where the limit cuts through equal keys, only their measure is compared."""
    measure = _MEASURES[request.sort_target]
    if not measure or not response.kvs:
        return
    measures = [getattr(kv, measure) for kv in response.kvs]
    for kv in response.kvs:
        if response.more and getattr(kv, measure) == measures[-1]:
            kv.CopyFrom(pb.KeyValue(**{measure: measures[-1]}))
    if measures == sorted(measures, reverse=request.sort_order == pb.RangeRequest.DESCEND):
        response.kvs.sort(key=lambda kv: (getattr(kv, measure), kv.key))
