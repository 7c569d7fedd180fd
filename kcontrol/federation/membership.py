"""Keeps a `Member` for each MemberCluster: probes it, renews its token, and completes its departure."""

import asyncio
import base64
import contextlib
from collections.abc import Callable
from typing import NoReturn

from kclient.api import Client
from kclient.errors import ClientError, ConfigError, Forbidden, NotFound, Unauthorized
from kclient.kubeconfig import ClientConfig
from kclient.retry import change
from kcontrol.adoption import finalizers_without
from kcontrol.federation import imports
from kcontrol.federation.hub import Hub, kinds_in
from kcontrol.federation.member import Member
from kcontrol.federation.model import Ref, Verdict, conditions
from kcontrol.federation.propagation import STAY
from kcontrol.federation.routes import agents_of
from kcontrol.federation.workers import Pending, filled, log
from kcore.contracts.clusterset import MAPPED_PREFIXES
from kcore.contracts.federation import (
    ACCOUNT,
    FINALIZER,
    GRANTS,
    GROUP,
    KEEP_ANNOTATION,
    MEMBERS,
    NAMESPACE,
    RELEASED_ANNOTATION,
    TOKEN_REQUEST,
)
from kcore.meta.gvk import NAMESPACES, NODES, SECRETS, SERVICEACCOUNTS
from kcore.meta.objects import Obj, annotations_of, condition_is, deleting, name_of, status_of, uid_of
from kcore.meta.times import format_time, parse_time
from kcore.network.tls import trouble
from kcore.tasks import start_detached, start_restarting, stop

PROBE_S = 5.0
"""The interval of probes, and the deadline of each."""
FAILING_S = 10.0
"""A member whose probes fail for this long is not ready."""
RENEW_ANNOTATION = f'{GROUP}/renew-at'
REJOIN = '`kctl federation join` issues new credentials'


def access(record: Obj, secret: Obj | None) -> ClientConfig:
    """The client configuration for a member.

    The Secret is not a kubeconfig, which could name programs and files of the hub. Raises ConfigError.
    """
    data = {key: base64.b64decode(value) for key, value in (secret or {}).get('data', {}).items()}
    token = data.get('token', b'').decode(errors='replace').strip()
    spec = record['spec']
    if not token or not token.isprintable():
        raise ConfigError(f'the Secret {NAMESPACE}/{name_of(record)} is missing or has no token')
    return ClientConfig(
        tuple(spec['apiEndpoints']),
        data.get('caBundle') or None,
        token=token,
        proxy=spec.get('proxyURL', ''),
        insecure=spec.get('insecureSkipTLSVerification', False),
        server_name=spec.get('tlsServerName', ''),
    )


def _failure(server: str, error: Exception) -> str:
    cause = getattr(error.__cause__, 'certificate_error', error.__cause__)
    if isinstance(cause, OSError):
        return f'{server}: {trouble(cause) or "no connection"}'
    return str(error) or 'it does not list its nodes'


class Membership:
    def __init__(self, hub: Hub, connect: Callable[[str, Client], Member], changed: Callable[[], None]) -> None:
        """Set up the tracking of the hub's members. `changed` is called when `hub.members` has changed."""
        self._hub = hub
        self._c = hub.c
        self._connect = connect
        self._changed = changed
        self.secrets = hub.c.informers.get(SECRETS, namespace=NAMESPACE)
        self._running: dict[str, tuple[ClientConfig, asyncio.Task[None]]] = {}
        self._ranges: dict[str, str] = {}

    async def close(self) -> None:
        await stop(*(task for _, task in self._running.values()))

    async def reconcile(self, name: str) -> None:
        c = self._c
        record = self._c.get(MEMBERS, name)
        if record is None:
            self._ranges.pop(name, None)
            await self._disconnect(name)
            return
        try:
            config = access(record, self.secrets.store.get(f'{NAMESPACE}/{name}'))
            if name in self._running and self._running[name][0] == config:
                return
            config.ssl_context()
        except ConfigError as e:
            await self._disconnect(name)
            await self._publish(record, (False, 'NoCredentials', f'{e}; {REJOIN}'), {})
            return
        await self._disconnect(name)
        client = Client(config, c.env, user_agent='kubeling-federation').guarded_like(c.client)
        member = self._hub.members[name] = self._connect(name, client)
        self._running[name] = config, start_detached(f'member {name}', self._serve(member))
        self._changed()

    async def _disconnect(self, name: str) -> None:
        if name in self._running:
            del self._hub.members[name]
            await stop(self._running.pop(name)[1])

    async def _serve(self, member: Member) -> None:
        async with member.client, asyncio.TaskGroup() as group:
            start_restarting(group, f'copies in {member.name}', member.run, self._c.env)
            start_restarting(group, f'probes of {member.name}', lambda: self._monitor(member), self._c.env)

    async def _monitor(self, member: Member) -> NoReturn:
        clock = self._c.env.clock
        well_at = clock.monotonic()
        while True:
            verdict = await self._probe(member)
            well_at = clock.monotonic() if verdict[0] else well_at
            record = self._c.get(MEMBERS, member.name)
            pause_s = PROBE_S
            try:
                if record and member.answers.is_set():
                    await (self._release(member, record) if deleting(record) else self._renew(member))
                elif record and verdict[1] == 'Unauthorized' and RELEASED_ANNOTATION in annotations_of(record):
                    await self._let_go(record)
            except (ClientError, Pending) as e:
                log.warning('upkeep of a member failed', member=member.name, err=str(e))
            if record and (verdict[0] or clock.monotonic() - well_at >= FAILING_S or not condition_is(record, 'Ready')):
                try:
                    await self._publish(record, verdict, self._facts(member, record))
                except ClientError as e:
                    log.info('status of a member not written', member=member.name, err=str(e))
                    pause_s = 1.0
            await asyncio.sleep(pause_s)

    async def _probe(self, member: Member) -> Verdict:
        try:
            found = await member.client.within(PROBE_S).get(NAMESPACES, 'kube-system')
            record = self._c.get(MEMBERS, member.name)
            if record is None or uid_of(found) != record['spec']['id']:
                member.answers.clear()
                return False, 'OtherCluster', 'another cluster answers at its address'
            member.answers.set()
            await asyncio.wait_for(member.watch(NODES).synced(), PROBE_S)
        except (ClientError, TimeoutError) as e:
            member.answers.clear()
            if isinstance(e, Unauthorized | Forbidden):
                return False, 'Unauthorized', f'it rejects the token of the hub; {REJOIN}'
            return False, 'Unreachable', _failure(member.client.server, e)
        nodes = member.watch(NODES).store.list()
        if nodes and not any(condition_is(node, 'Ready') for node in nodes):
            return False, 'NoReadyNodes', 'none of its nodes is ready'
        return True, 'ClusterReady', 'its API server answers'

    def _facts(self, member: Member, record: Obj) -> Obj:
        if not member.answers.is_set():
            return {}
        nodes = member.watch(NODES).store.list()
        facts: Obj = {'nodeSummary': {'totalNum': len(nodes), 'readyNum': sum(condition_is(n, 'Ready') for n in nodes)}}
        if 'mappedCIDR' not in status_of(record):
            agents = agents_of(nodes)
            if agents:
                self._ranges.pop(member.name, None)
                taken = {*self._ranges.values(), *(status_of(r).get('mappedCIDR') for r in self._c.list(MEMBERS))}
                # Clusters of one machine have different pod ranges. So they get different ones here, from any hub.
                start = int(agents[0].pods.split('.')[1]) % 32
                free = [
                    cidr
                    for p in MAPPED_PREFIXES[start:] + MAPPED_PREFIXES[:start]
                    if (cidr := f'{p}0.0/16') not in taken
                ]
                if free:
                    facts['mappedCIDR'] = self._ranges[member.name] = free[0]
        return facts

    async def _publish(self, record: Obj, verdict: Verdict, facts: Obj) -> None:
        status = status_of(record) | facts | {'conditions': conditions(record, self._c.now(), Ready=verdict)}
        await self._c.patch_status(MEMBERS, record, status)
        if verdict[0] != condition_is(record, 'Ready'):
            self._c.event(record, 'Normal' if verdict[0] else 'Warning', *verdict[1:])

    async def _renew(self, member: Member) -> None:
        """Renew the hub's token for a member after a tenth of its life, so that it outlasts a long outage."""
        secret = self.secrets.store.get(f'{NAMESPACE}/{member.name}')
        now = self._c.now()
        if secret is None or annotations_of(secret).get(RENEW_ANNOTATION, '') > format_time(now):
            return
        issued = (await member.client.within(PROBE_S).create(SERVICEACCOUNTS, TOKEN_REQUEST, subresource='token'))[
            'status'
        ]
        notes = {RENEW_ANNOTATION: format_time(now + (parse_time(issued['expirationTimestamp']) - now) / 10)}
        await self._c.patch(
            SECRETS, secret, {'metadata': {'annotations': notes}, 'stringData': {'token': issued['token']}}
        )

    async def _release(self, member: Member, record: Obj) -> None:
        """Once a leaving member's copies are gone, give up the hub's rights there and release its record."""
        keeps = KEEP_ANNOTATION in annotations_of(record)
        for resource in {*kinds_in(record), *imports.KINDS}:
            for obj in filled(member.labelled(resource)).list():
                stays = keeps or resource.qualified in STAY or KEEP_ANNOTATION in annotations_of(obj)
                if member.copy(Ref.of(resource, obj)) and (imports.key_for(obj) or not stays):
                    return
        await self._c.patch(MEMBERS, record, {'metadata': {'annotations': {RELEASED_ANNOTATION: 'true'}}})
        with contextlib.suppress(NotFound):
            await member.client.delete(GRANTS, ACCOUNT, propagation='Background')  # it owns the ServiceAccount
        await self._let_go(record)

    async def _let_go(self, record: Obj) -> None:
        def released(present: Obj) -> Obj:
            return {'metadata': {'finalizers': finalizers_without(present, FINALIZER)}}

        await change(self._c.client, MEMBERS, record, released)
