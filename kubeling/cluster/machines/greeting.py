"""What `kctl server` and `kctl agent` print while the machine comes up."""

import asyncio
import contextlib
import os

from kclient.api import Client
from kclient.blocking.jointokens import TOKEN_TTLS
from kclient.errors import ClientError, Unauthorized
from kcore.env import Env
from kcore.meta.gvk import LEASES, NODES
from kcore.meta.objects import annotations_of, condition_is
from kcore.meta.times import parse_time
from knode.agent.discovery import JoinError, cluster_info
from knode.node.keeper import LEASE_NAMESPACE
from kubeling.cluster.directory import hints
from kubeling.cluster.machines import overview, tokens, trust
from kubeling.cluster.machines.plan import api_client, load_machine
from kubeling.cluster.machines.roster import KEYS_ANNOTATION, Roster
from kubeling.cluster.reports import admission, space
from kubeling.cluster.settings.layout import MachineLayout, host_and_port
from kubeling.text.durations import parse_seconds

POLL_S = 0.25
PATIENCE_S = 20.0
"""How long `kctl` waits before it prints why the machine is not ready yet."""
SLOW_POLL_S = 3.0
"""The pause between two looks at all servers, once the reason is printed. Each look makes new connections."""


def say(text: str) -> None:
    print(text, flush=True)


class Greeting:
    def __init__(self, layout: MachineLayout, env: Env) -> None:
        self._layout = layout
        self._env = env
        self._began = env.clock.wall()
        self._warning = ''
        self._is_refused = False
        # Under systemd the output goes to the journal, where tokens do not belong. Source: systemd.exec(5).
        self._invites = not Roster.load(layout, env).serial and os.environ.get('SYSTEMD_EXEC_PID') != str(os.getpid())

    async def run(self) -> None:
        lay = self._layout
        async with api_client(lay, self._env) as client:
            while not await self._ready(client):
                self._warn(await self._delay(client))
            if lay.settings.registry:
                say(f'✓ registry at {lay.registry_host}; all machines pull from it by that name')
            if lay.is_server:
                say(f'✓ API server at {lay.api_urls()[0]}, controllers and node\n\n{await self._tolerance()}')
                if self._invites:
                    await self._invite(client)
                say(f'\n  export KUBECONFIG={hints.shown(lay.kubeconfig)}\n')
        say(f'{lay.machine} is ready. Ctrl-C stops this machine and its pods.')

    async def _ready(self, client: Client) -> bool:
        """Wait until the node is ready. Its lease distinguishes a running agent from the status of an earlier one."""
        name = self._layout.machine
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE_S):
                while True:
                    try:
                        lease = await client.get(LEASES, name, LEASE_NAMESPACE)
                        node = await client.get(NODES, name)
                    except ClientError as e:
                        self._is_refused = isinstance(e, Unauthorized)
                    else:
                        roster = Roster.load(self._layout, self._env)
                        if (
                            parse_time(lease['spec']['renewTime']) >= self._began
                            and condition_is(node, 'Ready')
                            and annotations_of(node).get(KEYS_ANNOTATION) == roster.keys
                            and (name in roster.servers) == self._layout.is_server
                            and not await self._shortages()  # a full store takes the lease, but no status
                        ):
                            return True
                    await asyncio.sleep(POLL_S)
        return False

    async def _shortages(self) -> list[str]:
        return await space.shortages(self._layout, self._env) if self._layout.is_server else []

    async def _delay(self, client: Client) -> str:
        lay = self._layout
        lockout = await trust.explain(lay, self._env)
        if lockout:
            return lockout
        found = await overview.servers(self._layout, self._env)
        if found.has_old_keys:
            return found.missed_rotation()
        refusal = found.refusal()
        if refusal:
            return refusal
        shortages = await self._shortages()
        if shortages:
            return '\n'.join(shortages)
        if found.apis:
            refused = await admission.refusals(client, [lay.machine]) if lay.is_server else []
            return '\n'.join(refused) or f'The node is not Ready yet; see {lay.log("node-1")}.'
        if self._is_refused:
            return "The cluster refuses this machine's certificate, as it does after `kctl machines remove`."
        if lay.machine in found.stores and found.spare < 0:
            return found.tolerance()
        hint = f'; see {lay.log("api-1")}' if lay.is_server else ''
        return f'No API server answers yet at {", ".join(found.roster.urls())}{hint}.'

    async def _tolerance(self) -> str:
        """Wait until this server's parts have settled, and return which failures the cluster survives."""
        patient_until = self._env.clock.monotonic() + PATIENCE_S
        while True:
            lay = load_machine(self._layout.data, self._env)  # `kctl cluster replace` gives the member a new id
            found = await overview.servers(lay, self._env)
            if found.settled(lay):
                return found.tolerance()
            reason = found.refusal()
            if not reason and self._env.clock.monotonic() > patient_until:
                reason = self._unsettled(found)
            if reason:
                self._warn(reason)
            await asyncio.sleep(SLOW_POLL_S if reason else POLL_S)

    def _unsettled(self, found: overview.Overview) -> str:
        lay = self._layout
        if lay.machine not in found.apis:
            return f'The API server does not answer yet; see {lay.log("api-1")}.'
        if lay.machine in found.silent:
            return f'The store member does not answer yet; see {lay.log("store-1")}.'
        address = host_and_port(lay.address('store', 1))
        return f'The store member has not caught up yet. If that lasts, check that all servers reach {address}.'

    def _warn(self, text: str) -> None:
        if text != self._warning:
            self._warning = text
            say(f'! {text}')

    async def _invite(self, client: Client) -> None:
        lay = self._layout
        for role, what in (('server', 'a server'), ('agent', 'a machine that only runs pods')):
            token = await tokens.create(
                client, parse_seconds(TOKEN_TTLS[role]), f'for {role}s', lay if role == 'server' else None
            )
            command = tokens.join_command(lay.api_urls()[0], token)
            say(f'\nTo add {what}, run this there and enter the token (valid for {TOKEN_TTLS[role]}):')
            say(f'  {command} --token-file -\n  {token.text}')
        try:
            await cluster_info((lay.api_urls()[0],), self._env)
        except JoinError as e:
            self._warn(f'No machine can join now: {e}.')
