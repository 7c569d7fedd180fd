"""Health checks of a cluster's parts. A healthy part costs one request on a connection that stays open."""

import asyncio
import contextlib
import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import replace

import aiohttp
import psutil

from kcore.env import Env
from kcore.network import http
from kcore.network.tls import BadCertificate, Identity, trouble
from kstore.client import StoreClient
from kstore.errors import StoreError
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.plan import ADMIN, ClusterPlan
from kubeling.cluster.reports.health import Finding, Health, Member, Part, State
from kubeling.cluster.settings.components import all_components, title_of
from kubeling.cluster.settings.layout import Layout, Role, host_and_port
from kubeling.cluster.settings.systems import IS_LINUX

QUICK_S = 1.0
"""How long the answer of a healthy part takes at most."""
PATIENCE_S = 5.0
"""How long a part that has failed the quick check gets to prove that it works."""
RETRY_S = 0.25
ANSWER_BYTES_MAX = 16 * 1024


def local_parts(layout: Layout) -> list[Part]:
    """The parts that run in this data directory."""
    parts = []
    for component in all_components(layout):
        address = layout.address(component.role, component.number) if _can_be_asked(layout, component.role) else None
        parts.append(Part(title_of(component, layout), component.role, address, component.name))
    return parts


def _can_be_asked(layout: Layout, role: Role) -> bool:
    """Whether each component of a role tells its health at an address of its own."""
    if role == 'api':
        return not layout.settings.shared_api_port
    if role == 'node':
        return IS_LINUX
    return role in ('store', 'manager') and layout.listens(role)


async def check_all(parts: Sequence[Part], layout: Layout, env: Env) -> Health:
    """Check each part once."""

    async def once(part: Part) -> Finding:
        async with contextlib.aclosing(check_of(part, layout, env)) as check:
            return await check.run()

    findings = await asyncio.gather(*map(once, parts))
    return Health(dict(zip(parts, findings, strict=True)))


def check_of(part: Part, layout: Layout, env: Env) -> Check:
    if part.address is None:
        return _ProcessCheck(part, layout, env)
    kind = _MemberCheck if part.role == 'store' else _HttpCheck
    return kind(part, layout, env)


class Check(ABC):
    """The health check of one part. It can be run again and again."""

    def __init__(self, part: Part, layout: Layout, env: Env) -> None:
        self._part = part
        self._layout = layout
        self._env = env

    @abstractmethod
    async def _ask(self) -> Finding:
        """Ask the part whether it works. This may take for ever."""

    async def _ping(self) -> Finding:
        """What to conclude if `_ask` does not return."""
        return Finding(State.SILENT)

    async def aclose(self) -> None:  # noqa: B027 — the check of a process has none
        """Close the connection. The next question opens a new one."""

    async def run(self) -> Finding:
        """Check the part, within QUICK_S + PATIENCE_S.

        One failure proves nothing: the connection may be stale, or this process may itself have been paused.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(QUICK_S):
                finding = await self._ask()
            if finding.works:
                return finding
        await self.aclose()
        return await self._insist()

    async def _insist(self) -> Finding:
        finding = Finding(State.SILENT)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE_S):
                finding = await self._ping()
                while not await self._is_gone():
                    began = self._env.clock.monotonic()
                    finding = await self._ask()
                    if finding.works:
                        is_slow = self._env.clock.monotonic() - began > QUICK_S
                        return replace(finding, state=State.SLOW) if is_slow else finding
                    await asyncio.sleep(RETRY_S)
                return Finding(State.LOST)
        return finding

    async def _is_gone(self) -> bool:
        """Whether the part does not run. The kernel accepts connections for a process that is only frozen."""
        if self._part.address is None:
            return running_process(self._layout, self._part.component, self._env) is None
        try:
            transport, _ = await self._env.net.connect(asyncio.Protocol, *self._part.address)
        except OSError as e:
            return isinstance(e, ConnectionRefusedError)
        transport.close()
        return False


class _ProcessCheck(Check):
    async def _ask(self) -> Finding:
        process = running_process(self._layout, self._part.component, self._env)
        with contextlib.suppress(psutil.NoSuchProcess):
            if process:
                return Finding(State.SILENT if process.status() == psutil.STATUS_STOPPED else State.WELL)
        return Finding(State.LOST)


class _MemberCheck(Check):
    _client: StoreClient | None = None

    async def aclose(self) -> None:
        if self._client:
            await self._client.close()
        self._client = None

    async def _ask(self) -> Finding:
        if self._client is None:
            assert self._part.address
            tls = ClusterPlan(self._layout, self._env).store_identity().client
            self._client = StoreClient([self._part.address], self._env, tls=tls, deadline_s=PATIENCE_S)
            await self._client.start()
        try:
            status = await self._client.status()
        except StoreError:
            return Finding(State.SILENT)
        member = Member(
            id=status['member'],
            voters=tuple(status['voters']),
            term=status['term'],
            leads=status['leader'] == status['member'],
            troubles=tuple(status['troubles']),
        )
        return Finding(State.WELL if status['leader'] else State.UNREADY, member=member)


class _HttpCheck(Check):
    def __init__(self, part: Part, layout: Layout, env: Env) -> None:
        super().__init__(part, layout, env)
        assert part.address
        scheme = 'http' if part.role == 'manager' else 'https'
        self._url = f'{scheme}://{host_and_port(part.address)}'
        self._tls = Identity(env, None, (layout.pki / 'ca.crt',)).client
        self._is_anonymous = True
        self._pool = http.Pool(env, connections=1)

    async def aclose(self) -> None:
        await self._pool.close()
        self._pool = http.Pool(self._env, connections=1)

    async def _ask(self) -> Finding:
        # An API server that still fills its watch cache is starting, and not cut off.
        return await self._get('/readyz?exclude=watch-cache' if self._part.role == 'api' else '/healthz')

    async def _ping(self) -> Finding:
        """An API server's /readyz waits for the store. Only /livez tells one that is cut off from a frozen one."""
        is_alive = self._part.role == 'api' and (await self._get('/livez')).works
        return Finding(State.UNREADY if is_alive else State.SILENT)

    async def _get(self, path: str) -> Finding:
        try:
            async with self._pool.request('GET', self._url + path, ssl=self._tls()) as answer:
                text = (await http.read_prefix(answer, ANSWER_BYTES_MAX)).decode(errors='replace')
        except aiohttp.ClientConnectorCertificateError as e:
            return Finding(State.SILENT, trouble(e.certificate_error))
        except BadCertificate as e:
            return Finding(State.SILENT, str(e))
        except aiohttp.ClientError:
            return Finding(State.SILENT)
        if answer.status in {401, 403} and self._part.role == 'api' and self._is_anonymous:
            return await self._get_as_admin(path)  # a refusal tells nothing about readiness
        if answer.status < 500:
            return Finding(State.WELL)
        failed = re.findall(r'^\[-\](\S+) failed', text, re.MULTILINE)
        return Finding(State.UNREADY, ', '.join(failed) if self._part.role == 'manager' else '')

    async def _get_as_admin(self, path: str) -> Finding:
        """Use the administrator's certificate from now on."""
        pki = self._layout.pki
        try:
            pair = pki / f'{ADMIN.name}.crt', pki / f'{ADMIN.name}.key'
            self._tls = Identity(self._env, pair, (pki / 'ca.crt',)).client
        except BadCertificate as e:
            return Finding(State.SILENT, str(e))
        self._is_anonymous = False
        await self.aclose()
        return await self._get(path)
