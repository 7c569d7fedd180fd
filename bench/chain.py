"""What one request costs on its way through the API server, stage by stage, in microseconds; no socket, one process.

The caller shows a client certificate and is allowed by RBAC, as a controller is, so every stage has its usual work.
Figures are medians over single calls, which a busy machine disturbs little.
"""

import asyncio
import statistics
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import orjson
import uvloop
from aiohttp import web
from aiohttp.test_utils import make_mocked_request
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from multidict import CIMultiDict

from bench.api import PODS, pod
from bench.common import Settings, now
from bench.figures import Figures, emit
from kapi import requestinfo
from kapi.admission.chain import AdmissionChain, Attributes
from kapi.config import ApiConfig
from kapi.server.context import Context, Reply
from kapi.server.pipeline import PIPELINE, request_timeout_s
from kapi.server.respond import write_response
from kapi.server.service import ApiServer
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.env import Env
from kcore.network.deadlines import Deadline
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.lab import progress

CALLS = 3_000
SMOKE_CALLS = 30
WARM_CALLS = 20
MERGE = 'application/merge-patch+json'
Samples = dict[str, list[float]]
Make = Callable[[int], tuple[str, str, bytes, str]]
"""Builds the method, path, body and media type of the n-th request."""
CHAIN = ('authenticate', 'audit', 'fairness', 'in_flight_limit', 'impersonate', 'authorize')
"""The stages that judge a request before it is handled; with admission they are the chain."""


class Body:
    """A request body that has arrived."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.total_bytes = len(data)

    def is_eof(self) -> bool:
        return True

    def at_eof(self) -> bool:
        return not self._data

    def exception(self) -> None:
        return None

    def read_nowait(self) -> bytes:
        return self._data


class TimedChain(AdmissionChain):
    """A copy of an admission chain that records how long each phase takes."""

    def __init__(self, original: AdmissionChain, samples: Samples) -> None:
        super().__init__(original._plugins)
        self._samples = samples

    async def mutate(self, a: Attributes) -> None:
        await self._timed('admission mutate', super().mutate(a))

    async def validate(self, a: Attributes) -> None:
        await self._timed('admission validate', super().validate(a))

    async def _timed(self, name: str, call: Awaitable[None]) -> None:
        begun = now()
        await call
        self._samples.setdefault(name, []).append(now() - begun)


@asynccontextmanager
async def serving(directory: Path) -> AsyncIterator[tuple[ApiServer, bytes]]:
    """Yield an API server with storage in memory, and the certificate of a user with the role `edit`."""
    env = Env.real(seed=1)
    authority = Authority(directory, env)
    cert, key = authority.ensure(Leaf('apiserver', 'kube-apiserver', serves=('127.0.0.1',)))
    dev, _ = authority.ensure(Leaf('dev', 'dev', groups=('devs',)))
    flags = ['--tls-cert', str(cert), '--tls-key', str(key), '--client-ca', str(authority.file)]
    config = ApiConfig.load(flags, prog='bench')
    server = ApiServer(config, env, open_storage('memory://', env))
    await server.cache.start()
    follower = tasks.start_detached('cache', server.cache.run())
    await server.bootstrap()
    group = 'rbac.authorization.k8s.io'
    binding = {
        'apiVersion': f'{group}/v1',
        'kind': 'ClusterRoleBinding',
        'metadata': {'name': 'devs', 'uid': 'u'},
        'roleRef': {'kind': 'ClusterRole', 'name': 'edit', 'apiGroup': group},
        'subjects': [{'kind': 'Group', 'name': 'devs', 'apiGroup': group}],
    }
    await server.cache.create(f'/registry/{group}/clusterrolebindings/devs', orjson.dumps(binding))
    await server.cache.fresh()
    try:
        yield server, x509.load_pem_x509_certificate(dev.read_bytes()).public_bytes(Encoding.DER)
    finally:
        await tasks.stop(follower)
        await server.close()


class Tls:
    """Stands for the TLS object of a connection with this client certificate."""

    def __init__(self, der: bytes) -> None:
        self._der = der

    def get_verified_chain(self) -> list[bytes]:
        return []

    def getpeercert(self, binary: bool) -> bytes:
        return self._der


def incoming(der: bytes, method: str, path: str, body: bytes, media: str) -> web.BaseRequest:
    tls = Tls(der)
    transport = SimpleNamespace(get_extra_info=lambda name, default=None: tls if name == 'ssl_object' else default)
    headers = CIMultiDict(
        {
            'Accept': 'application/json',
            'User-Agent': 'bench/1',
            'Content-Type': media,
            'Content-Length': str(len(body)),
            'Host': 'x',
        }
    )
    return make_mocked_request(method, path, headers, transport=cast(Any, transport), payload=cast(Any, Body(body)))


def context(server: ApiServer, raw: web.BaseRequest) -> Context:
    return Context(server, raw, requestinfo.of(raw.method, raw.raw_path), server.env.new_uid())


async def once(server: ApiServer, raw: web.BaseRequest, samples: Samples, wanted: int) -> None:
    """Serve one request as `pipeline.serve` does, and record the time of each stage."""
    begun = last = now()

    def lap(name: str) -> None:
        nonlocal last
        at = now()
        samples.setdefault(name, []).append(at - last)
        last = at

    ctx = context(server, raw)
    lap('parse')
    with Deadline(server.deadlines, request_timeout_s(ctx)):
        for stage in PIPELINE:
            waiting = stage(ctx)
            if waiting is not None:
                await waiting
            lap('handler' if stage.__name__ == 'dispatch' else stage.__name__)
    for undo in ctx.on_exit:
        undo()
    lap('leave')
    reply = ctx.reply
    assert isinstance(reply, Reply), 'an object, not a stream'
    assert reply.status == wanted, reply.body
    await write_response(ctx, reply)
    lap('finish')
    samples.setdefault('total', []).append(last - begun)


async def measure(settings: Settings, case: str, make: Make, wanted: int) -> None:
    count = SMOKE_CALLS if settings.smoke else CALLS
    samples: Samples = {}
    with tempfile.TemporaryDirectory(prefix='bench-chain-') as directory:
        async with serving(Path(directory)) as (server, der):
            server.registry.admission = TimedChain(server.registry.admission, samples)
            seed = incoming(der, 'POST', PODS, pod('seed'), 'application/json')
            await once(server, seed, samples, 201)
            for i in range(-WARM_CALLS, count):
                if i == 0:
                    samples.clear()
                method, path, body, media = make(i)
                await once(server, incoming(der, method, path, body, media), samples, wanted)
    figures = Figures()
    medians = {name: statistics.median(times) * 1e6 for name, times in samples.items()}
    figures.add(chain_us=sum(us for name, us in medians.items() if name in CHAIN or name.startswith('admission')))
    figures.add(**{f'{name.replace(" ", "_")}_us': us for name, us in medians.items()})
    emit('chain', case, figures)


def cases() -> dict[str, tuple[Make, int]]:
    note = b'{"metadata":{"annotations":{"turn":"%d"}}}'
    return {
        'get': (lambda i: ('GET', f'{PODS}/seed', b'', 'application/json'), 200),
        'create': (lambda i: ('POST', PODS, pod(f'p{i}'), 'application/json'), 201),
        'patch': (lambda i: ('PATCH', f'{PODS}/seed', note % (i + WARM_CALLS), MERGE), 200),
    }


def run(settings: Settings) -> None:
    for case, (make, wanted) in progress.steps(cases().items(), 4, '{0[0]}'):
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(measure(settings, case, make, wanted))
