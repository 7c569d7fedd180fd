"""Starts a test cluster from a file of `kctl cluster save`."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Literal

from kapi.storage.base import Storage
from kcore.contracts.localvolumes import SIMULATED_STORE
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kcore.ip import IPV6, join_ranges
from knode.localvolumes.store import VolumeStore
from knode.node.errors import os_text
from knode.node.linux.userns import UserIdMode
from kubeling.cluster.archives.saved import consent, file
from kubeling.cluster.archives.saved.adaptation import AdaptedObjects, TargetCluster
from kubeling.cluster.archives.saved.files import SavedFiles, ids_of_new_nodes, unpack_roots
from kubeling.cluster.archives.saved.index import AddressRanges
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.settings.model import MACHINE_PROGRAMS_VARIABLE, family_option
from kubeling.testing.errors import UsageError, as_usage
from kubeling.testing.shape import Shape, Source
from kubeling.testing.world import World


@contextlib.contextmanager
def _opened(path: Path) -> Iterator[file.SavedFile]:
    try:
        with as_usage(), file.opened(path) as saved:
            yield saved
    except ClusterError as e:
        raise UsageError(str(e).replace('add --trust', 'pass trust=True, --kubeling-trust or --trust')) from None
    except OSError as e:
        raise UsageError(os_text(e)) from None


def _programs_of(trusted: file.SavedFile) -> str:
    return trusted.index.settings.machine_programs if consent.passes_programs_on(trusted) else ''


def shaped(
    shape: Shape, path: Path, *, trust: bool, nodes: int | None, pod_network: Literal['loopback', 'private'] | None
) -> Shape:
    """Complete a test's cluster options with the settings of a saved cluster. Raises UsageError."""
    with _opened(path) as saved:
        index = saved.index
        own = saved.index.settings
        if not trust:
            nodes_from_file = own.nodes if nodes is None else 0
            consent.require(saved, [*consent.of_sizes(saved), *consent.of_nodes(nodes_from_file, 0)])
        choice = index.choice.after(RequestedChoice(shape.kubernetes or None))
        if shape.pods == 'process' and not (shape.machine_programs or os.environ.get(MACHINE_PROGRAMS_VARIABLE)):
            shape = replace(shape, machine_programs=_programs_of(saved) if trust else 'refuse')
    defaults: dict[str, dict[str, object]] = {
        'api': {'feature_gates': choice.feature_gates, 'runtime_config': choice.runtime_config},
        'node': {},
    }
    if IPV6 in index.ranges.families:  # the ranges keep the order of the families
        defaults['api']['service_cidr'] = join_ranges(index.ranges.services)
        defaults['manager'] = {'cluster_cidr': join_ranges(index.ranges.pods)}
    settings = {**shape.settings, **{role: {**defaults[role], **shape.settings.get(role, {})} for role in defaults}}
    return replace(
        shape,
        nodes=own.nodes if nodes is None else nodes,
        pod_network=pod_network or ('private' if own.is_private else None),
        ip_family=family_option(index.ranges.families) if shape.ip_family == 'ipv4' else shape.ip_family,
        kubernetes=choice.release,
        devices=shape.devices or own.devices,
        settings=settings,
        from_file=Source(path.absolute(), trust, index.time),
    )


async def load(world: World, storage: Storage, env: Env) -> set[str]:
    """Fill an empty store, and the directories of real nodes. Returns the keys of the pods that were Ready.

    Raises UsageError.
    """
    shape = world.shape
    site = world.site
    assert shape.from_file is not None
    api = site.api_config()
    manager = site.manager_config()
    has_processes = shape.pods == 'process' and shape.nodes > 0
    node = site.node_config('node-1') if has_processes else None
    ids = ids_of_new_nodes(node.sandbox, node.layer_store) if node else None
    ranges = AddressRanges.model_validate(
        {
            'pods': manager.cluster_cidr,
            'services': api.service_cidr,
            'balancers': manager.load_balancer_cidr,
            'nodes': '{}.{}.0.0/16'.format(*node.listen.split('.')) if node else f'{shape.simulated_prefix}128.0.0/16',
        }
    )
    with _opened(shape.from_file.path) as saved:
        saved.verify(() if node else [saved.index.objects])
        inspector = consent.Inspector(
            saved.index.choice,
            has_processes,
            site.is_private,
            api.machine_programs == 'allow',
            has_namespaces=not has_processes or ids not in {None, UserIdMode.TRACED},
        )
        store = (saved.index.store, node.volume_store) if node else (SIMULATED_STORE, Path('/simulated'))
        place = TargetCluster(ranges, shape.node_names, 0, *store, Authority(site.folder / 'pki', Env.real()))
        copy = AdaptedObjects(saved, place, None if shape.from_file.trust else inspector, env)
        if node:
            for directory in (node.volume_store, node.layer_store):
                env.disk.mkdir(directory)
            with SavedFiles(saved, node.volume_store, node.layer_store, shape.node_names, env).unpacking(
                ids, sync=False
            ):
                VolumeStore(node.volume_store).open(saved.index.store or env.new_uid()[-12:])
            await unpack_roots(saved, node.data_dir.parent, ids, env, sync=False)
    await storage.start()
    try:
        for key, value in copy.values.items():
            await storage.create(key, value)
    finally:
        await storage.close()
    return copy.ready
