"""Warns of the real nodes that remain when `kctl cluster up` gets a smaller --nodes.

They are not deleted, because a later start may want them back with their labels, pods and volumes.
"""

import re

from kclient.api import Client
from kclient.errors import ClientError
from kcore.contracts.localvolumes import claim_key
from kcore.contracts.simulation import REAL_NODES
from kcore.env import Env
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES
from kcore.meta.objects import Obj, get_path, labels_of, name_of
from kcore.meta.selectors import selects_node
from kubeling.cluster.directory import hints
from kubeling.cluster.settings.layout import Layout

_NODE_DIRECTORY = re.compile(r'node-([0-9]+)')


async def surplus_warnings(layout: Layout, client: Client, env: Env) -> list[str]:
    """The warnings about Nodes whose agents ran in this data directory, and no longer do."""
    numbers = [int(found[1]) for name in env.disk.listdir(layout.data) if (found := _NODE_DIRECTORY.fullmatch(name))]
    stopped = {layout.node_name(number): number for number in numbers if number > layout.settings.nodes}
    if not stopped:
        return []
    try:
        nodes = (await client.list(NODES, label_selector=REAL_NODES, metadata_only=True)).items
        volumes = (await client.list(PERSISTENTVOLUMES)).items
    except ClientError as e:
        return [f'The Nodes of an earlier start may remain; they could not be listed: {e}']
    surplus = [node for node in nodes if name_of(node) in stopped]
    if not surplus:
        return []
    others = [node for node in nodes if name_of(node) not in stopped]
    names = list(map(name_of, surplus))
    restart = f'{hints.cluster(layout, "restart")} --nodes {max(stopped[name] for name in names)}'
    warnings = [
        f'Nodes of an earlier start remain without an agent: {", ".join(names)}. Their pods have stopped, '
        f'whatever their status says. `{hints.kctl()} delete node {" ".join(names)}` removes these Nodes and pods, '
        f'and keeps all volumes. `{restart}` starts them again.'
    ]
    claims = sorted(claim_key(v) for v in volumes if claim_key(v) and _reaches(surplus, v) and not _reaches(others, v))
    if claims:
        warnings.append(f'No other node can use the claims that are bound to them: {", ".join(claims)}.')
    return warnings


def _reaches(nodes: list[Obj], volume: Obj) -> bool:
    """Whether a PersistentVolume's node affinity selects one of these nodes."""
    required = get_path(volume, 'spec.nodeAffinity.required')
    return bool(required) and any(selects_node(required, name_of(node), labels_of(node)) for node in nodes)
