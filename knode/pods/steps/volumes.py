"""Where the container finds the pod's volumes: at its mount paths, or else by `KUBELING_MOUNT_<VOLUME>`."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from dataclasses import replace

import structlog

from kcore.meta.objects import Obj
from knode.node.errors import ContainerConfigError
from knode.pods.expand import expand, names
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.pods.volumes.types.content import CONTENT_KINDS
from knode.pods.volumes.types.empty_dir import in_memory
from knode.runtime.driver import ContainerSpec, Mount
from knode.runtime.shim.mounts import MountError, open_beneath

log = structlog.get_logger('knode.volumes')

NO_MOUNTS = Note(
    'MountPathUnavailable',
    'this node cannot give containers mount paths: see KUBELING_MOUNT_<VOLUME> in the environment',
)


async def volumes(state: PodState, container: Container, spec: ContainerSpec) -> Described:
    known = {v['name']: v for v in state.pod['spec'].get('volumes') or ()}
    can = state.driver.capabilities
    isolates = can.isolates_fs or can.simulated
    env: dict[str, str] = {}
    mounts = []
    for m in container.spec.get('volumeMounts') or ():
        _check(m, known, isolates=isolates)
        root, sub = state.paths.volumes / m['name'], sub_path(m, spec.env)
        if sub and can.simulated and (root / sub).resolve().is_relative_to(root.resolve()):  # real pods leave links
            with contextlib.suppress(FileExistsError):
                (root / sub).mkdir(parents=True)
        elif sub and str(root) not in in_memory(state):  # what is in memory is only reached from inside the pod
            _prepare(m, container.spec, str(root), sub)
        env[f'KUBELING_MOUNT_{m["name"].upper().replace("-", "_")}'] = str(root / sub)
        deep = m.get('recursiveReadOnly', 'Disabled') != 'Disabled'
        own = any(kind in known[m['name']] for kind in (*CONTENT_KINDS, 'emptyDir'))
        mounts.append(Mount(str(root), m['mountPath'], _is_read_only(m, known[m['name']]), sub, deep, own))
    if spec.root is None:
        spec = replace(spec, env={**env, **spec.env})
    if isolates:
        return replace(spec, mounts=(*spec.mounts, *mounts)), ()
    return spec, [NO_MOUNTS] if mounts else ()


def _check(m: Obj, known: Mapping[str, Obj], *, isolates: bool) -> None:
    if m['name'] not in known:
        raise ContainerConfigError(f"volumeMount {m['name']} not found among the pod's volumes")
    if m.get('mountPropagation') == 'Bidirectional':
        raise ContainerConfigError(f'mountPropagation Bidirectional of "{m["name"]}": this node shares no mounts')
    if m.get('recursiveReadOnly') == 'Enabled' and not isolates:
        raise ContainerConfigError(f'recursive read-only mount of "{m["name"]}": this node mounts nothing')


def _is_read_only(m: Obj, volume: Obj) -> bool:
    claim = volume.get('persistentVolumeClaim') or {}
    return bool(any(k in volume for k in CONTENT_KINDS) or claim.get('readOnly') or m.get('readOnly'))


def sub_path(m: Obj, env: Mapping[str, str]) -> str:
    """The mount's subPath; empty for the whole volume. Raises ContainerConfigError, worded as upstream."""
    if expression := m.get('subPathExpr'):
        missing = sorted({n for n in names(expression) if not env.get(n)})
        if missing:
            raise ContainerConfigError(f'missing value for {", ".join(missing)}')
        sub = expand(expression, env, limit=4096)  # PATH_MAX
    else:
        sub = m.get('subPath') or ''
    if sub.startswith('/'):
        raise ContainerConfigError(f'error SubPath `{sub}` must not be an absolute path')
    if '..' in sub.split('/'):
        raise ContainerConfigError(f"unable to provision SubPath `{sub}`: must not contain '..'")
    return str(sub)


def _prepare(m: Obj, c: Obj, root: str, sub: str) -> None:
    """Make the directory, so that an error shows before the container is started."""
    try:
        os.close(open_beneath(root, sub))
    except (MountError, OSError) as e:
        log.info('subPath refused', root=root, sub_path=sub, err=str(e))  # upstream keeps the reason from the pod, too
        text = f'failed to prepare subPath for volumeMount "{m["name"]}" of container "{c["name"]}"'
        raise ContainerConfigError(text) from e
