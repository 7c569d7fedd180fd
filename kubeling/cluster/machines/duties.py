"""What a coordinator does after each change of the roster, and periodically. Every step can be repeated."""

import contextlib

import structlog

from kclient.api import Client
from kclient.blocking.grants import ROSTER_READERS
from kclient.certificates import validity_period
from kclient.errors import AlreadyExists, ClientError
from kcore.env.disk import read_text
from kcore.meta.gvk import SECRETS
from kubeling.cluster import signposts
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.registry import publish
from kubeling.cluster.machines import holds, keys, members, programs
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.machines.plan import ServerPlan, credentials, entry
from kubeling.cluster.machines.roster import Roster, change
from kubeling.cluster.machines.sealing import Unreadable
from kubeling.cluster.pki.certificates import Authority, span
from kubeling.cluster.reports.status import kill_component
from kubeling.cluster.settings.layout import MachineLayout

log = structlog.get_logger('kctl.coordinator')

GENERATION_FILE = 'generation'
"""The file in an agent's `pki` with the generation of the cluster's keys when its certificates were last replaced."""


class AgentDuties:
    def __init__(self, layout: MachineLayout, client: Client) -> None:
        self._disk = client.env.disk
        self._file = layout.pki / GENERATION_FILE
        self._credentials = credentials(layout, client.env)
        self.generation = read_text(self._disk, self._file)

    async def perform(self, roster: Roster, *, published: bool) -> bool:
        """Follow the roster's authority and keys. Returns whether nothing is left to do."""
        own = self._credentials
        own.trust(roster.authority.encode())
        if self.generation == roster.keys:
            await own.replace(own.due())
            return True
        await own.replace()
        if own.due():  # the signing server does not use the new authority yet
            return False
        self._disk.replace(self._file, roster.keys.encode())
        self.generation = roster.keys
        return True


class ServerDuties:
    def __init__(self, layout: MachineLayout, client: Client) -> None:
        self._layout = layout
        self._client = client
        self._env = client.env
        self.generation = SharedKeys.read(layout.pki, self._env).generation
        self._fresh = ServerPlan(layout, self._env).fresh()
        self._urls: list[str] = []
        self._granted = False
        self._announced: str | None = None
        self._releaser = holds.Releaser(client)

    async def perform(self, roster: Roster, *, published: bool) -> bool:
        """Do a server's duties, and return whether nothing is left to do. published: the API has this roster."""
        lay = self._layout
        self.renew(roster)
        if not self._granted:
            for resource, obj in ROSTER_READERS:
                with contextlib.suppress(AlreadyExists):
                    await self._client.create(resource, obj)
            self._granted = True
        if self.generation != roster.keys:
            await self._install(roster.keys)
        if not published or self._amend(roster.model_copy(deep=True)) != roster:
            await change(self._client, lay, self._amend)
        elif roster.machine_programs == lay.settings.machine_programs:
            programs.announced(lay, self._env)
        if lay.machine in roster.signals:
            await self._signal()
        if lay.settings.stores and len(roster.servers) >= 3:
            await self._promote()
        await self._announce_registry(roster)
        try:
            await self._releaser.release_due()
        except ClientError as e:  # a webhook may refuse that, which must not keep the server from being ready
            log.warning('held pods not released', err=str(e))
        return True

    async def _announce_registry(self, roster: Roster) -> None:
        """Keep the registry's ConfigMap up to date. A webhook may refuse that, which must not stop other duties."""
        name = roster.registry_server()
        host = f'localhost:{roster.servers[name].registry_port}' if name else ''
        if host != self._announced:
            try:
                await publish(self._client, host)
            except ClientError as e:
                log.warning('registry not announced', err=str(e))
            else:
                self._announced = host

    def renew(self, roster: Roster) -> None:
        """Renew the certificates that are due, and the kubeconfigs after a change of servers."""
        if self._urls != roster.urls() or not self._fresh[0] <= self._env.clock.wall() < self._fresh[1]:
            plan = ServerPlan(self._layout, self._env)
            plan.prepare()
            signposts.write(self._layout, self._env, lambda text: log.warning('signpost not in order', why=text))
            self._fresh = plan.fresh()
            self._urls = roster.urls()

    def _amend(self, roster: Roster) -> Roster:
        """Update the roster with this server's entry, a pending `--machine-programs`, and a renewed authority."""
        lay = self._layout
        own = entry(self._layout)
        listed = roster.servers.get(lay.machine, own)
        if listed.uid == lay.uid and lay.uid not in roster.removed:
            roster.servers[lay.machine] = listed.model_copy(update=own.model_dump())
        if programs.is_pending(lay, self._env):
            roster.machine_programs = lay.settings.machine_programs
        if roster.keys == self.generation:
            roster.authority = self._widest(roster.authority)
        return roster

    def _widest(self, published: str) -> str:
        """An authority that is valid whenever the published one or this server's is.

        The choice does not depend on the time, so servers with different clocks agree on it.
        """
        period = validity_period(published.encode())
        own = validity_period(self._env.disk.read(self._layout.pki / 'ca.crt'))
        if span(period, own) == period:
            return published
        authority = Authority(self._layout.pki, self._env)
        authority.extend(period)
        return authority.certificate_pem.decode()

    async def _install(self, generation: str) -> None:
        secret = await self._client.get(SECRETS, keys.secret_name(generation), keys.NAMESPACE)
        key = read_text(self._env.disk, self._layout.pki / keys.TRANSFER_KEY)
        try:
            SharedKeys.from_secret(secret, key).install(self._layout.pki, self._env)
        except Unreadable as e:
            raise ClusterError('this server has missed a rotation of the keys; remove it and join it again.') from e
        ServerPlan(self._layout, self._env).reissue()
        self.generation = generation
        log.info('shared keys installed', generation=generation)

    async def _signal(self) -> None:
        """Carry out a request of `kctl cluster kill`. It is deleted first, so that it is executed at most once."""
        taken: list[tuple[str, str] | None] = []
        await change(self._client, self._layout, lambda r: taken.append(r.signals.pop(self._layout.machine, None)))
        request = taken[-1]
        if request:
            log.info('signal sent', result=await kill_component(self._layout, *request, self._env))

    async def _promote(self) -> None:
        async with members.store_client(self._layout, [self._layout.address('store', 1)], self._env) as store:
            status = await store.status()
            for member in members.promotions(status):  # only the leader knows of active members
                await store.member_promote(member)
                log.info('learner promoted', member=member)
