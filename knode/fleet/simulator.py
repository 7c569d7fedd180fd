"""One simulator process. Its nodes share one client, one watch of Nodes and one watch of Pods.

It keeps nothing on disk: after a restart it continues from the objects in the API.

It is the user `kubeling:node-simulator`, which may write only what belongs to simulated nodes. It watches its pods with
the field selector `kubeling.dev/simulator=N`, and may get the ConfigMaps and Secrets that they name.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.following import run_with_release
from kclient.informer import Informer, InformerSet, strip_managed_fields
from kclient.kubeconfig import load
from kcore.contracts import catchup
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import outer_collection
from kcore.contracts.simulation import SIMULATOR_LABEL
from kcore.env import Env
from kcore.meta.devices import RESOURCESLICES
from kcore.meta.gvk import NODES, PODS
from kcore.process import Ready
from kcore.tasks import start_essential
from knode.fleet.config import FleetConfig
from knode.fleet.nodes import Nodes
from knode.fleet.pods import Pods
from knode.fleet.references import References
from knode.pods.statuses import StatusQueue

if TYPE_CHECKING:
    from knode.node.devices.publisher import SlicePublisher


async def run(config: FleetConfig, env: Env, ready: Ready) -> None:
    async with Client(load(config.kubeconfig, env), env, user_agent=f'kubeling-simulator/{config.number}') as client:
        await run_with_release(client, lambda: simulate(config, client, ready))


async def simulate(config: FleetConfig, client: Client, ready: Ready) -> None:
    """Run until cancelled. `ready` means that every node is registered, with its status and lease."""
    client = client.of_component(catchup.component(catchup.SIMULATOR, config.number))
    informers = InformerSet(client, transform=strip_managed_fields)
    own = f'{SIMULATOR_LABEL}={config.number}'
    nodes = informers.get(NODES, label_selector=own)
    pods = informers.get(PODS, field_selector=own)
    statuses = StatusQueue(client, client.env)
    gaps = GapRecorder(client.env, config.gap_dir, collection=outer_collection())
    async with asyncio.TaskGroup() as group:
        informers.start(group)
        await informers.synced()
        start_essential(group, 'pod statuses', statuses.run())
        publisher = await _publisher(config, client, nodes)
        if publisher:
            start_essential(group, 'device slices', publisher.run())
        references = References(client)
        start_essential(group, 'references', references.run())
        running = Pods(client.env, nodes, pods, statuses, client.release.gates, gaps=gaps, references=references)
        with contextlib.closing(running):
            start_essential(group, 'refusals', running.confirm_refusals(client))
            start_essential(group, 'progress', answer_questions(client))
            await Nodes(config, client, nodes).run(ready)


async def _publisher(config: FleetConfig, client: Client, nodes: Informer) -> SlicePublisher | None:
    """The publisher of the nodes' devices; None if they have none, and no earlier start has left slices."""
    label = SIMULATOR_LABEL, str(config.number)
    if not config.devices:
        if not client.release.gates.is_enabled('DynamicResourceAllocation'):
            return None
        if not (await client.list(RESOURCESLICES, label_selector='='.join(label), limit=1)).items:
            return None
    from knode.node.devices.declared import load_device_groups  # noqa: PLC0415 — few simulators have devices
    from knode.node.devices.publisher import SlicePublisher  # noqa: PLC0415

    return SlicePublisher(client, load_device_groups(config.devices, client.env), nodes, label=label)
