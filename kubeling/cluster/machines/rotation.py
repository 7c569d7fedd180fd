"""`kctl cluster rotate` across machines: all of them trust a new key before any of them uses it.

Each step is a generation of the shared keys. It travels in a Secret, encrypted with a key of the generation before.
The roster names the current generation, and each machine confirms it in an annotation of its Node.
"""

import asyncio
import tempfile
from collections.abc import Iterator
from pathlib import Path

from kclient.api import Client
from kcore.contracts.machines import UID_LABEL
from kcore.env import Env
from kcore.meta.gvk import NODES, SECRETS
from kcore.meta.objects import annotations_of, condition_is, name_of
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.keys import NAMESPACE, TRANSFER_KEY, SharedKeys, secret_name
from kubeling.cluster.machines.plan import api_client
from kubeling.cluster.machines.roster import KEYS_ANNOTATION, Roster, change
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.model import ClusterSettings

CONFIRM_S = 120.0
"""How long a machine may take to confirm a step before the rotation fails. A rotation can be repeated."""
POLL_S = 0.25
RELOAD_S = 2.0
"""The time that all processes get to read their changed key files."""


def steps(
    old: SharedKeys, layout: Layout, env: Env, *, authorities: bool, forget_old: bool
) -> Iterator[tuple[SharedKeys, str]]:
    """The generations to install after `old`, each with what it achieves."""
    with tempfile.TemporaryDirectory(dir=layout.pki) as folder:
        scratch = Layout(Path(folder), ClusterSettings(stores=0, nodes=0))
        old.install(scratch.pki, env)
        if authorities or not forget_old:
            ClusterPlan(scratch, env).rotate(authorities=authorities)
            new = SharedKeys.read(scratch.pki, env)
            # A rotation prepends to the files that are lists. An entry is trusted anywhere, but used only at the top.
            lists = {
                n: text + new.files[n].removesuffix(text)
                for n, text in old.files.items()
                if new.files[n].endswith(text)
            }
            yield SharedKeys(old.files | lists), 'every machine trusts the new keys'
            yield new, 'every machine uses the new keys and has new certificates'
        if forget_old:
            ClusterPlan(scratch, env).forget_old()
            yield SharedKeys.read(scratch.pki, env), 'no machine trusts earlier CA certificates and token keys'


async def rotate(layout: MachineLayout, env: Env, *, authorities: bool, forget_old: bool) -> None:
    """Rotate the cluster's keys on all machines. Raises ClusterError, ClientError."""
    async with api_client(layout, env) as client:
        nodes = (await client.list(NODES, label_selector=UID_LABEL)).items
        absent = [name_of(node) for node in nodes if not condition_is(node, 'Ready')]
        if absent:
            raise ClusterError(
                f'{", ".join(absent)} would miss the new keys; start or remove each machine that is down.'
            )
        await _confirmed(client, await change(client, layout))
        before = SharedKeys.read(layout.pki, env)
        for keys, result in list(steps(before, layout, env, authorities=authorities, forget_old=forget_old)):
            after = keys.as_new_generation()
            await _distribute(client, layout, before, after)
            before = after
            say(f'✓ {result}')


async def _distribute(client: Client, layout: MachineLayout, before: SharedKeys, keys: SharedKeys) -> None:
    """Publish new keys to all machines.

    before: the generation they were derived from; replacing another would drop keys.
    """

    def announce(roster: Roster) -> None:
        if roster.keys != before.generation:
            raise ClusterError('another rotation is in progress.')
        roster.keys = keys.generation
        roster.authority = keys.files['ca.crt']

    await client.create(SECRETS, keys.to_secret(keys.generation, before.files[TRANSFER_KEY]))
    await _confirmed(client, await change(client, layout, announce))
    await client.delete(SECRETS, secret_name(keys.generation), NAMESPACE)
    await asyncio.sleep(RELOAD_S)


async def _confirmed(client: Client, roster: Roster) -> None:
    deadline = client.env.clock.monotonic() + CONFIRM_S
    while True:
        nodes = (await client.list(NODES, label_selector=UID_LABEL)).items
        have = dict.fromkeys(roster.servers) | {name_of(n): annotations_of(n).get(KEYS_ANNOTATION) for n in nodes}
        late = [name for name, generation in have.items() if generation != roster.keys]
        if not late:
            return
        if client.env.clock.monotonic() > deadline:
            raise ClusterError(
                f'{", ".join(late)} did not install the keys; see logs/coordinator-1.log there, then repeat this.'
            )
        await asyncio.sleep(POLL_S)
