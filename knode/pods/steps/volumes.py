"""Where the container finds the pod's volumes: at its mount paths, or else by `KUBELING_MOUNT_<VOLUME>`."""

import contextlib
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import structlog

from kcore.meta.objects import Obj
from knode.logs.directory import OWN_LOG_FOLDERS, VAR_LOG
from knode.node.errors import ContainerConfigError, os_text
from knode.pods.expand import expand_variables, names
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.command import variables
from knode.pods.steps.step import Container, Described, Note
from knode.pods.volumes import claims, mount_options, sharing, view
from knode.pods.volumes.mountable import CONTENT_KINDS
from knode.pods.volumes.pinned import pin
from knode.pods.volumes.types.content import credential_users
from knode.pods.volumes.types.empty_dir import in_memory
from knode.pods.volumes.types.host_path import below_logs
from knode.runtime.driver import Capabilities, ContainerSpec, Mount
from knode.runtime.kubelet_paths import KUBELET_PODS
from knode.runtime.shim.mounts import MountError, open_beneath

log = structlog.get_logger('knode.volumes')

NO_MOUNTS = Note(
    'MountPathUnavailable',
    'this node cannot give containers mount paths: see KUBELING_MOUNT_<VOLUME> in the environment',
)


class Mounts:
    """The step that mounts the pod's volumes in a container."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        # A subPathExpr sees neither the image's variables nor the runtime's, such as HOSTNAME. `spec.env` has those.
        expands = any(m.get('subPathExpr') for m in container.spec.get('volumeMounts') or ())
        given = await variables(self._host, state, container.spec) if expands else {}
        root = self._host.node_root
        try:
            if root is not None and root.used.is_set() and sharing.uses_node_root(self._host, state):
                await root.prepare()  # the source of a --mount may have been replaced since the volumes were set up
            return self._describe(state, container, spec, given)
        except OSError as e:
            raise ContainerConfigError(f'failed to prepare the mounts of container "{spec.name}": {os_text(e)}') from e

    def _describe(
        self, state: PodState, container: Container, spec: ContainerSpec, given: Mapping[str, str]
    ) -> Described:
        known = {v['name']: v for v in state.pod['spec'].get('volumes') or ()}
        can = state.driver.capabilities
        env: dict[str, str] = {}
        mounts: list[Mount] = []
        notes = []
        for m in container.spec.get('volumeMounts') or ():
            self._check(m, known, can)
            volume = known[m['name']]
            sub = sub_path(m, given)
            why = view.refusal(self._host, state, f'{volume["hostPath"]["path"]}/{sub}') if 'hostPath' in volume else ''
            if why:
                notes.append(Note(view.NOT_SHOWN, f"{KUBELET_PODS} does not show the pods' volumes: {why}"))
            variable = f'KUBELING_MOUNT_{m["name"].upper().replace("-", "_")}'
            env[variable] = m['mountPath'] if spec.layer else str(state.paths.volumes / m['name'] / sub)
            mount = _mount(state, m, volume, sub)
            if claims.name_of(state.pod, volume):
                mount = mount_options.applied_to(mount, self._host.env.disk, state, m['name'])
            if can.has_notes:
                mount = _with_owners(mount, state.pod, volume)
            image = container.volume_images.get(m['name'])
            if image is None:
                self._add(mounts, mount, volume, state, spec.name)
                continue
            env[variable] = m['mountPath']  # no other path has its files
            mounts.append(replace(mount, layers=image.layers, read_only=True, propagation=''))
            if can.simulated:
                _prepare(state, mount, m['name'], spec.name)
        if spec.root is None:
            spec = replace(spec, env={**env, **spec.env}, hidden_pods=self._hidden_pods(state))
        if can.is_traced:
            updated = [str(state.paths.volumes / name) for name, v in known.items() if v.keys() & CONTENT_KINDS]
            mounts = pin(mounts, updated, spec.name)
        if can.has_mounts or can.simulated:
            return replace(spec, mounts=(*spec.mounts, *mounts)), notes
        return spec, [NO_MOUNTS, *notes] if mounts else ()

    def _hidden_pods(self, state: PodState) -> str:
        """The node's view of volumes, if the pod's namespace has it although the pod has not asked for it."""
        host = self._host
        if host.node_root is None or not sharing.uses_node_root(host, state) or view.is_viewer(host, state):
            return ''
        return str(host.node_root.outside(KUBELET_PODS))

    def _add(self, mounts: list[Mount], mount: Mount, volume: Obj, state: PodState, container: str) -> None:
        """Add the mounts for a volume. Those that the node adds come first, so that the container's own cover them."""
        root = self._host.node_root
        path = root.inside(Path(mount.source)) if root is not None else ''
        in_root = root.container_mounts(mount, path) if root is not None and path else self._of_sibling(mount)
        if in_root:
            own, *inner = in_root
            mounts[:] = [*inner, *mounts, own]
            return
        logs = self._logs(mount, f'{volume["hostPath"]["path"]}/{mount.sub_path}') if 'hostPath' in volume else []
        if logs:
            mounts[:0] = logs
        else:
            _prepare(state, mount, volume['name'], container)
            mounts.append(mount)

    def _of_sibling(self, mount: Mount) -> list[Mount]:
        return self._host.holders.sibling_mounts(mount) if self._host.holders is not None else []

    def _check(self, m: Obj, known: Mapping[str, Obj], can: Capabilities) -> None:
        name = m['name']
        if name not in known:
            raise ContainerConfigError(f"volumeMount {name} not found among the pod's volumes")
        if m.get('mountPropagation') == 'Bidirectional' and not can.simulated:
            if not can.isolates_fs:
                why = 'a traced container cannot mount' if can.is_traced else 'this node mounts nothing'
                raise ContainerConfigError(f'mountPropagation Bidirectional of "{name}": {why}')
            if 'hostPath' in known[name] and self._host.node_root is None:
                raise ContainerConfigError(
                    f'mountPropagation Bidirectional of "{name}" would change the mounts of the machine; '
                    'with --pod-network private each node has a root directory of its own, in which mounts propagate'
                )
        if m.get('recursiveReadOnly') == 'Enabled' and not (can.has_mounts or can.simulated):
            raise ContainerConfigError(f'recursive read-only mount of "{name}": this node mounts nothing')

    def _logs(self, mount: Mount, path: str) -> list[Mount]:
        """The mounts that show the pods' logs in the machine's /var/log, if `path` is that or in their directories."""
        logs = self._host.log_directory
        if logs is None:
            return []
        root = str(logs.root)
        rest = below_logs(path)
        if rest.startswith('pods'):
            return [replace(mount, source=root, sub_path=rest, read_only=True, has_data=False)]
        if rest:
            return [replace(mount, source=root, sub_path=rest)]
        if Path(path) != Path(VAR_LOG):
            return []
        mount = replace(mount, source=VAR_LOG, sub_path='')
        own = [replace(mount, source=f'{root}/{name}', target=f'{mount.target}/{name}') for name in OWN_LOG_FOLDERS]
        own[0] = replace(own[0], read_only=True, has_data=False)  # the agent and the shims follow the paths in `pods`
        if not mount.read_only and os.access(VAR_LOG, os.W_OK):  # what the pod writes has to reach the machine
            for name in OWN_LOG_FOLDERS:
                Path(VAR_LOG, name).mkdir(0o755, exist_ok=True)
        if all(os.path.isdir(f'{VAR_LOG}/{name}') for name in OWN_LOG_FOLDERS):
            return [mount, *own]
        names = logs.stand_in(Path(VAR_LOG))
        others = [replace(mount, source=f'{VAR_LOG}/{name}', target=f'{mount.target}/{name}') for name in names]
        return [replace(mount, source=root), *others, *own]


def _mount(state: PodState, m: Obj, volume: Obj, sub: str) -> Mount:
    deep = m.get('recursiveReadOnly', 'Disabled') != 'Disabled'
    propagation = m.get('mountPropagation') or 'None'
    return Mount(
        str(state.paths.volumes / m['name']),
        m['mountPath'],
        _is_read_only(m, volume),
        sub,
        deep,
        propagation='' if propagation == 'None' else propagation,
    )


def _with_owners(mount: Mount, pod: Obj, volume: Obj) -> Mount:
    """Add what a tracer needs to know the owners of the files that the node writes. It cannot give them real ones."""
    group = (pod['spec'].get('securityContext') or {}).get('fsGroup')
    if not volume.keys() & CONTENT_KINDS:
        return replace(mount, has_data=True, group=group if 'emptyDir' in volume else None)
    users = []
    for path, user in credential_users(pod, volume).items():
        if Path(path).is_relative_to(mount.sub_path):
            names = Path(path).relative_to(mount.sub_path).parts
            users.append((''.join(f'/{name}' for name in names), user))
    return replace(mount, group=group, users=users)


def _is_read_only(m: Obj, volume: Obj) -> bool:
    claim = volume.get('persistentVolumeClaim') or volume.get('csi') or {}
    return bool(any(k in volume for k in CONTENT_KINDS) or claim.get('readOnly') or m.get('readOnly'))


def sub_path(m: Obj, env: Mapping[str, str]) -> str:
    """The mount's subPath; empty for the whole volume. Raises ContainerConfigError, worded as upstream."""
    expression = m.get('subPathExpr')
    if expression:
        missing = sorted({n for n in names(expression) if not env.get(n)})
        if missing:
            raise ContainerConfigError(f'missing value for {", ".join(missing)}')
        sub = expand_variables(expression, env, limit=4096)  # PATH_MAX
    else:
        sub = m.get('subPath') or ''
    if sub.startswith('/'):
        raise ContainerConfigError(f'error SubPath `{sub}` must not be an absolute path')
    if '..' in sub.split('/'):
        raise ContainerConfigError(f"unable to provision SubPath `{sub}`: must not contain '..'")
    return str(sub)


def _prepare(state: PodState, mount: Mount, volume: str, container: str) -> None:
    """Make the directory of a subPath, so that an error shows before the container is started."""
    root = Path(mount.source)
    sub = mount.sub_path
    if not sub:
        return
    if state.driver.capabilities.simulated and (root / sub).resolve().is_relative_to(root.resolve()):
        with contextlib.suppress(FileExistsError):  # real pods leave links
            (root / sub).mkdir(parents=True)
    elif mount.source not in in_memory(state):  # what is in memory is only reached from inside the pod
        try:
            os.close(open_beneath(mount.source, sub))
        except (MountError, OSError) as e:
            log.info('subPath refused', root=mount.source, sub_path=sub, err=str(e))  # as upstream, not in the event
            text = f'failed to prepare subPath for volumeMount "{volume}" of container "{container}"'
            raise ContainerConfigError(text) from e
