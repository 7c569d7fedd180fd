"""`kctl upgrade --kubernetes-version`: check a running cluster against another release, and move it there."""

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import asdict, replace

import aiohttp
import orjson

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.columns import aligned
from kcore.env import Env
from kcore.features.choice import CHECK_PATH, RELEASE_PATH, ReleaseChoice, RequestedChoice, parse
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, condition_is, get_path, name_of
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports import broken
from kubeling.cluster.settings.layout import Layout

CHECK_S = 120.0
MOVE_S = 120.0
NODES_S = 60.0
POLL_S = 0.2


class Mover:
    """Checks and changes a cluster's Kubernetes release.

    It asks each API server, because each knows only its own clients.
    """

    def __init__(self, layout: Layout, urls: Sequence[str], env: Env) -> None:
        config = load(layout.kubeconfig, env)
        self._env = env
        self._domain = layout.settings.cluster_domain
        self._clients = [Client(replace(config, servers=(url,)), env, user_agent='kctl') for url in urls]

    async def aclose(self) -> None:
        for client in self._clients:
            await client.close()

    async def check(self, requested: RequestedChoice) -> bool:
        """Print what the request would deprecate or refuse. Returns whether it refuses nothing. Raises ClusterError."""
        reports = [await _call(client, 'POST', CHECK_PATH, requested) for client in self._clients]
        before, after = (parse(ReleaseChoice, reports[0][end]) for end in ('from', 'to'))
        rows = dict.fromkeys(_row(finding) for report in reports for finding in report['findings'])
        print(f'The cluster serves {before}.')
        if rows:
            print(f'With {after}:', aligned([('VERDICT', 'OBJECT OR USER', 'CLIENTS', 'REASON'), *rows]), sep='\n')
        else:
            print(f'No object and no recent client uses what is deprecated or refused in {after}.')
        more = reports[0]['total'] - len(reports[0]['findings'])
        if more:
            print(f'{more} more are not shown.')
        return all(row[0] != 'refused' for row in rows)

    async def name_broken(self) -> None:
        """Print what is stored and does not work in the present release. That is no obstacle to an upgrade."""
        for line in await broken.in_full(self._clients, self._domain):
            print(line)

    async def move(self, requested: RequestedChoice, *, force: bool) -> None:
        """Fulfil the request, and wait for the API servers and the nodes. Raises ClusterError."""
        if not force and not await self.check(requested):
            raise ClusterError('nothing has changed. Fix what is refused, or add --force: stored objects stay.')
        choice = parse(ReleaseChoice, await _call(self._clients[0], 'PUT', RELEASE_PATH, requested))
        try:
            async with asyncio.timeout(MOVE_S):
                for client in self._clients:
                    await self._until_served(client, choice)
        except TimeoutError:
            raise ClusterError(f'the API server at {client.server} does not serve {choice} yet; see its log.') from None
        print(f'✓ the cluster serves {choice}')
        deadline = self._env.clock.monotonic() + NODES_S
        while (late := await self._late_nodes(choice)) and self._env.clock.monotonic() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
        if late:
            print(f'! {len(late)} nodes still report another release, such as {late[0]}.')

    async def _until_served(self, client: Client, choice: ReleaseChoice) -> None:
        while True:
            with contextlib.suppress(ClusterError, ClientError, aiohttp.ClientError):
                if parse(ReleaseChoice, await _call(client, 'GET', RELEASE_PATH)) == choice:
                    return
            await asyncio.sleep(POLL_S)

    async def _late_nodes(self, choice: ReleaseChoice) -> list[str]:
        nodes = (node for node in (await self._clients[0].list(NODES)).items if condition_is(node, 'Ready'))
        versions = {name_of(node): get_path(node, 'status.nodeInfo.kubeletVersion') or '' for node in nodes}
        return [
            n for n, text in versions.items() if '-kubeling.' in text and not text.startswith(f'v{choice.release}.')
        ]


async def run(
    layout: Layout, urls: Sequence[str], requested: RequestedChoice, env: Env, *, check: bool, force: bool
) -> None:
    """Check or move the cluster with these API servers. Raises ClusterError, also if the check finds a refusal."""
    async with contextlib.aclosing(Mover(layout, urls, env)) as mover:
        if not check:
            await mover.move(requested, force=force)
            return
        refuses_nothing = await mover.check(requested)
        await mover.name_broken()
        if not refuses_nothing:
            raise ClusterError('the cluster uses what the new release refuses.')


async def _call(client: Client, method: str, path: str, requested: RequestedChoice | None = None) -> Obj:
    body = None if requested is None else asdict(requested)
    async with await client.request(method, path, body=body, deadline_s=CHECK_S) as response:
        answer: Obj = orjson.loads(await response.read())
    if response.status != 200:
        raise ClusterError(f'{answer.get("message")}.')
    return answer


def _row(finding: Obj) -> tuple[str, ...]:
    cells = (finding['verdict'], finding['subject'], ','.join(finding['clients']) or '-', finding['message'])
    return tuple(map(broken.printable, cells))
