"""Deletes the surplus nodes when `kctl cluster up` gets a smaller --simulated-nodes.

Irreversible: they come from a fresh list by label, and are deleted by name.
"""

import asyncio
import contextlib

from kclient.api import Client
from kclient.errors import ClientError, NotFound
from kcore.contracts.simulation import SIMULATOR_LABEL, node_number, simulator_of
from kcore.counts import counted
from kcore.meta.gvk import NODES
from kcore.meta.objects import name_of
from kubeling.cluster.errors import LeftRunning
from kubeling.cluster.reports.progress import Progress


async def delete_surplus(client: Client, wanted: int, progress: Progress) -> None:
    """Delete the simulated nodes beyond `wanted`.

    Controllers then delete their leases and pods. Raises LeftRunning.
    """

    async def delete(name: str) -> None:
        with contextlib.suppress(NotFound):
            await client.delete(NODES, name)

    later = f'{SIMULATOR_LABEL}>{simulator_of(wanted + 1) - 1}'
    try:
        nodes = (await client.list(NODES, label_selector=later, metadata_only=True)).items
        surplus = [name for name in map(name_of, nodes) if node_number(name) > wanted]
        if surplus:
            progress.say(f'Deleting {counted(len(surplus), "simulated node")} of an earlier start.')
            await asyncio.gather(*map(delete, surplus))
    except ClientError as e:
        raise LeftRunning(f'the cluster runs, but the simulated nodes beyond {wanted} were not deleted: {e}') from e
