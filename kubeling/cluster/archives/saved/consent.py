"""What a saved cluster may have only with the user's consent, and what no disk should be asked to take.

These checks see what the file shows. They are no sandbox: a pod or a policy of the file can create more later.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

from kcore import imports
from kcore.bad_setting import BadSetting
from kcore.contracts.federation import NAMESPACE as HUB
from kcore.contracts.localvolumes import LOCALVOLUMES, directory_of, store_of
from kcore.contracts.programs import needs_machine
from kcore.features.choice import ReleaseChoice
from kcore.meta.objects import Obj, get_path, key_of, name_of, spec_of
from knode.images.door.layers import limits
from kubeling.cluster.archives.saved.file import SavedFile, shown
from kubeling.cluster.archives.saved.index import NAME
from kubeling.cluster.archives.saved.parts import Damaged
from kubeling.cluster.errors import ClusterError

if TYPE_CHECKING:
    from kapi.registry.kind import Kind

LISTED_MAX = 5
NODES_MAX, SIMULATED_NODES_MAX = 10, 1000
"""The most nodes that a file may ask for by itself."""
OBJECTS_FREE_BYTES = 64 << 20
"""How many bytes the unpacked objects may take without consent, beyond the allowed multiple of their packed size.

Each store member and API server holds all objects.
"""
FREE_SHARE_MIN = 0.1
"""The share of the free space that the unpacked file must leave."""
POOL = 'kube-system/load-balancer'
OF_NODES = frozenset({'configmaps', 'namespaces', 'nodes', 'persistentvolumes', 'pods', 'secrets', 'services'})
"""The kinds from whose fields a node makes paths and sockets."""


def require(file: SavedFile, reasons: Iterable[str]) -> None:
    """Raise ClusterError if there is a reason to ask the user."""
    found = [*islice(reasons, LISTED_MAX + 1)]
    if found:
        listed = '; '.join(map(shown, found[:LISTED_MAX]))
        if len(found) > LISTED_MAX:
            listed += '; and more'
        raise ClusterError(f'{file.path} needs your consent: {listed}. If you trust its author, add --trust.')


def of_sizes(file: SavedFile) -> Iterator[str]:
    """Yield a reason to ask for consent if the file's contents unpack to far more than their packed size."""
    objects = file.index.objects
    parts = [part for _, part in file.index.parts()]
    room = sum(part.room for part in parts)
    packed = sum(part.packed for part in parts)
    if room > limits.bytes_max(packed):
        yield f'its {packed:,} bytes unpack to {room:,}'
    elif objects.room > OBJECTS_FREE_BYTES + limits.EXPANSION_MAX * objects.packed:
        yield f'the {objects.packed:,} bytes of its objects unpack to {objects.room:,}'


def of_nodes(nodes: int, simulated: int) -> Iterator[str]:
    """Yield the reasons to ask for consent if the file, and not the user, asks for very many nodes."""
    if nodes > NODES_MAX:
        yield f'it has {nodes} nodes, and --nodes was not given'
    if simulated > SIMULATED_NODES_MAX:
        yield f'it has {simulated} simulated nodes, and --simulated-nodes was not given'


def passes_programs_on(file: SavedFile) -> bool:
    """Whether a trusted file gives its `machine_programs` to a copy. Raises ClusterError, OSError.

    `allow` is no choice of the copy's owner, and was once the default. So only a file that needs it passes it on.
    """
    if file.index.settings.machine_programs == 'refuse':
        return True
    with imports.quickly():
        from kubeling.cluster.archives.saved import objects  # noqa: PLC0415 — a supervisor's forks would inherit it

    part = file.index.objects
    file.verify([part])
    with file.reading(part) as source:
        for key, obj in objects.read(source, part.room):
            try:
                pod = _pod_of(objects.plural_of(key), obj)
                if pod is not None and any(map(needs_machine, _images_of(pod))):
                    return True
            except (TypeError, AttributeError) as e:
                raise Damaged(f'{key} is malformed') from e
    return False


def _pod_of(plural: str, obj: Obj) -> Obj | None:
    """The pod, or the template of a workload; None for any other object."""
    from kapi.admission.podsecurity.templates import RESOURCES_WITH_TEMPLATES, template_of  # noqa: PLC0415

    group, _, name = plural.rpartition('/')
    if plural == 'pods':
        return obj
    return template_of(obj) if (group, name) in RESOURCES_WITH_TEMPLATES else None


def _images_of(pod: Obj) -> list[str]:
    from kapi.admission.podsecurity.checks import containers  # noqa: PLC0415

    return [container.get('image') or '' for container in containers(spec_of(pod))]


def require_room(file: SavedFile, *needed: tuple[Path, int]) -> None:
    """Raise ClusterError unless the disks of these directories have room for so many bytes. Raises OSError."""
    for directory, _ in needed:
        disk = os.statvfs(directory)
        device = directory.stat().st_dev
        free = disk.f_bavail * disk.f_frsize
        size = sum(n for d, n in needed if d.stat().st_dev == device)
        if size > free * (1 - FREE_SHARE_MIN):
            raise ClusterError(f'{file.path} needs {size / 1e6:,.0f} MB, and the disk has {free / 1e6:,.0f} MB free.')


@dataclass(frozen=True)
class Inspector:
    """Finds the objects of a saved cluster that need the user's consent.

    They go to the store directly, so no API server has checked them.
    """

    choice: ReleaseChoice
    has_processes: bool
    """Whether pods run on this machine. Simulated ones reach nothing."""
    is_private: bool
    allows_programs: bool
    has_namespaces: bool

    def reasons(self, plural: str, obj: Obj) -> Iterator[str]:
        """Yield the reasons why an object needs consent.

        Raises Damaged for what no cluster can have stored. It puts the object into its normal form.
        """
        what = f'{obj.get("kind")} {key_of(obj)}'
        if plural == f'{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}':
            if not all(re.fullmatch(NAME, name) for name in (name_of(obj), obj['spec'].get('source') or 'a')):
                raise Damaged(f'{what} names a path')
            if obj['spec'].get('recycle') and self.has_processes:
                yield f'{what} empties {obj["spec"]["recycle"]}'
        elif error := self._error(plural, obj):
            yield f'{what} is invalid ({error})'
        elif self.has_processes:
            yield from (f'{what} {deed}' for deed in self._reach(plural, obj))

    @cached_property
    def _kinds(self) -> dict[str, Kind]:
        with imports.quickly():
            from kapi.release.apis import served_kinds  # noqa: PLC0415 — a trusted file does not need the kinds

        try:
            stored = [
                kind.under(self.choice.gates) for kind in served_kinds(self.choice) if not (kind.alias or kind.storage)
            ]
        except BadSetting as e:
            raise Damaged(str(e)) from e
        return {f'{kind.resource.group}/{kind.resource.plural}'.lstrip('/'): kind for kind in stored}

    def _error(self, plural: str, obj: Obj) -> str:
        kind = self._kinds.get(plural)
        if kind is None or 'create' not in kind.verbs:
            return ''
        from kapi.schemas.builtin import schema_for  # noqa: PLC0415

        if plural in OF_NODES or obj['apiVersion'] == kind.resource.api_version:
            schema = schema_for(kind.resource, self.choice.gates)
            if not schema.normalise(obj) and (error := schema.inspect(obj).type_error):
                return error
        errors = kind.strategy.validate(obj, None) if plural in OF_NODES else ()
        return next((f'{error.field}: {error.message}' for error in errors), '')

    def _reach(self, plural: str, obj: Obj) -> Iterator[str]:
        spec = spec_of(obj)
        pod = _pod_of(plural, obj)
        if pod is not None:
            yield from self._of_pod(pod)
        elif plural == 'persistentvolumes' and directory_of(obj) and not (store_of(obj) and 'hostPath' not in spec):
            yield f'is the host path {directory_of(obj)}'
        elif plural == 'persistentvolumes' and 'nfs' in spec:
            yield f'is an export of the NFS server {get_path(spec, "nfs.server")}'
        elif plural == 'services' and spec.get('externalIPs'):
            yield f'listens at {", ".join(spec["externalIPs"])}'
        elif plural == 'configmaps' and key_of(obj) == POOL and (addresses := get_path(obj, 'data.addresses')):
            yield f'lets load balancers listen at {addresses}'
        elif plural == 'namespaces' and name_of(obj) == HUB:
            yield 'makes the cluster control others'

    def _of_pod(self, pod: Obj) -> Iterator[str]:
        from kapi.admission.podsecurity.checks import violations  # noqa: PLC0415

        spec = spec_of(pod)
        ignored = {'programs of the machine'}
        if self.is_private:  # the node's network is its own
            spec = spec | {'hostNetwork': False}
            ignored = ignored | {'hostPort'}
        broken = violations('baseline', (1, self.choice.gates.minor), pod.get('metadata') or {}, spec)
        reasons = [violation.reason for violation in broken if violation.reason not in ignored]
        if reasons:
            yield f'goes beyond the Pod Security level baseline ({", ".join(reasons)})'
        elif any('nfs' in volume for volume in spec.get('volumes') or ()):
            yield 'mounts an NFS export as this machine'
        elif not self.allows_programs:
            images = _images_of(pod)
            program = next(filter(needs_machine, images), '')
            if program:
                yield f'runs {program} of this machine'
            elif images and not self.has_namespaces:
                yield f'runs {images[0]} without namespaces on this machine'
