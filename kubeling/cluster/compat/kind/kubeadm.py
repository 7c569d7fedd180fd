"""What a configuration's patches for kubeadm ask of the cluster and its nodes. Every other field gets a warning."""

import contextlib
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import PurePosixPath

from kcore.bad_setting import BadSetting
from kcore.contracts.nodelabels import is_reserved_label
from kcore.meta import names
from kcore.meta.objects import Obj
from kcore.meta.patch.merge import merge_patch
from kubeling.cluster.compat import apiserver
from kubeling.cluster.compat.flags import Flags
from kubeling.cluster.compat.kind import components, patches
from kubeling.cluster.compat.kind.config import Config, Node
from kubeling.cluster.compat.kind.mounts import Mounts, through
from kubeling.cluster.compat.kind.patches import CLUSTER, INIT, JOIN, KUBELET, SOURCE, Fields
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import values
from kubeling.cluster.settings.layout import API_SERVER, CONTROLLER_MANAGER, SCHEDULER, Layout, Role

PKI = PurePosixPath('/etc/kubernetes/pki')
PKI_FILES = {'ca.crt': 'ca.crt', 'front-proxy-ca.crt': 'front-proxy-ca.crt', 'sa.key': 'sa.key', 'sa.pub': 'sa.key'}
"""The files that kubeadm makes in PKI, each with the one that has its content in the cluster's own directory."""
_KUBELET_FLAGS = 'nodeRegistration.kubeletExtraArgs'


@dataclass(frozen=True, slots=True)
class PatchedNode:
    labels: dict[str, str]
    flags: list[str]
    has_own_taints: bool
    """Whether the patches replace the taint that kubeadm gives a control-plane node."""


@dataclass(slots=True)
class PatchedCluster:
    nodes: list[PatchedNode] = field(default_factory=list)
    flags: list[str] = field(default_factory=list)
    """The flags of the control plane, in the form of `component_flags`."""
    gates: list[str] = field(default_factory=list)
    apis: list[str] = field(default_factory=list)
    release: str = ''
    domain: str = ''
    pod_subnet: str = ''
    service_subnet: str = ''
    tls_sans: tuple[str, ...] = ()


class Reader:
    """Reads the patches of one configuration. The first of the nodes is the one that kubeadm initialises."""

    _pki_files = PKI_FILES

    def __init__(self, config: Config, nodes: Sequence[Node], mounts: Mounts, layout: Layout, warn: Warn) -> None:
        self._config = config
        self._nodes = nodes
        self._mounts = mounts
        self._layout = layout
        self._warn = warn
        self._patched = PatchedCluster()
        self._gates: list[dict[str, str]] = []
        """The feature gates that kind would give each component."""

    def read(self) -> PatchedCluster:
        """Raises ClusterError."""
        shared = patches.merged(self._config, warn=self._warn)
        of_nodes = [patches.merged(self._config, node, warn=self._warn) for node in self._nodes]
        first = of_nodes[0]
        for index, documents in enumerate(of_nodes):
            step = JOIN if index else INIT
            kubelet = first[KUBELET]  # kubeadm hands that of the first node to all
            if documents[KUBELET] != shared[KUBELET]:
                kubelet = merge_patch(kubelet, documents[KUBELET])
            self._read_node(index, Fields(step, documents[step]), Fields(KUBELET, kubelet))
            for kind, document in documents.items():
                if kind not in (CLUSTER, INIT, JOIN, KUBELET):
                    Fields(kind, document).warn_of_rest(self._warn)
                elif kind not in (step, KUBELET) and document not in (shared[kind], first[CLUSTER]):
                    Fields(kind, document).warn_of_rest(self._warn, 'kubeadm does not read it on that node')
        self._read_cluster(Fields(CLUSTER, first[CLUSTER]))
        return self._patched

    @contextlib.contextmanager
    def _flags(self, fields: Fields, path: str) -> Iterator[tuple[Flags, Warn]]:
        """Yield a component's flags, and a function that warns of one. Those that the block leaves get a warning."""
        flags = fields.flags(path)
        place = f'{SOURCE}: {"the kubelet" if path == _KUBELET_FLAGS else path}'
        try:
            yield flags, lambda text: self._warn(f'{place}: {text}')
        except BadSetting as e:
            raise ClusterError(f'{place}: {e}.') from None
        for name in flags.left:
            self._warn(f'{fields.place(f"{path}.{name}")} is ignored: Kubeling has no such setting')

    def _read_cluster(self, fields: Fields) -> None:
        patched = self._patched
        patched.domain = fields.text('networking.dnsDomain').removesuffix('.') or patched.domain
        for complaint in names.dns_subdomain(patched.domain) if patched.domain else ():
            raise ClusterError(f'{SOURCE}: the domain {patched.domain!r}: {complaint}.')
        patched.tls_sans = tuple(fields.items('apiServer.certSANs', str) or ())
        with self._flags(fields, 'apiServer.extraArgs') as (flags, warn):
            patched.apis = _as_texts(_replaced(self._config.runtime_config, flags, 'runtime-config', warn))
            api_gates = self._read_gates(flags, warn)
            patched.service_subnet = flags.one('service-cluster-ip-range', fields.text('networking.serviceSubnet'))
            if patched.domain:
                flags.left.setdefault('service-account-issuer', [f'https://kubernetes.default.svc.{patched.domain}'])
            patched.flags += self._flags_for(API_SERVER, flags, _volumes(fields, 'apiServer'), warn)
        with self._flags(fields, 'controllerManager.extraArgs') as (flags, warn):
            self._read_gates(flags, warn)
            patched.pod_subnet = flags.one('cluster-cidr', fields.text('networking.podSubnet'))
            patched.flags += self._flags_for(CONTROLLER_MANAGER, flags, _volumes(fields, 'controllerManager'), warn)
        with self._flags(fields, 'scheduler.extraArgs') as (flags, warn):
            self._read_gates(flags, warn)
            patched.flags += self._flags_for(SCHEDULER, flags, _volumes(fields, 'scheduler'), warn)
        patched.gates = _as_texts(self._common_gates(api_gates))
        fields.warn_of_rest(self._warn)

    def _read_gates(self, flags: Flags, warn: Warn) -> dict[str, str]:
        self._gates.append(_replaced(self._config.feature_gates, flags, 'feature-gates', warn))
        return self._gates[-1]

    def _common_gates(self, api_gates: dict[str, str]) -> dict[str, str]:
        """The one set of gates that all our components share: the API server's, and those of the others' patches."""
        configured = _states(self._config.feature_gates).items()
        common = dict(api_gates)
        for gates in self._gates:
            for name, state in gates.items():
                if (name, state) not in configured:
                    common.setdefault(name, state)
        for name, state in common.items():
            if any(gates.get(name) != state for gates in self._gates):
                self._warn(f'{SOURCE}: all components get the gate {name}={state} here, but only some in kind')
        return common

    def _flags_for(self, program: Role, flags: Flags, volumes: Mapping[str, str], warn: Warn) -> list[str]:
        """Take the flags of one of upstream's programs, and return the `component_flags` for them."""
        locate = partial(self._locate, volumes)
        if program == API_SERVER:
            self._patched.release = apiserver.release(flags, warn)
            found = components.of_api_server(flags, locate, str(self._layout.log('audit')), warn)
            if any(flag.partition('=')[0].endswith(('-config', '-config-file')) for flag in found):
                found.append(f'config-mounts={json.dumps(self._visible_files(volumes))}')
            return [f'api={flag}' for flag in found]
        if program == SCHEDULER:
            return [f'manager={flag}' for flag in components.of_scheduler(flags, locate, warn)]
        return [f'manager={flag}' for flag in components.of_controller_manager(flags)]

    def _locate(self, volumes: Mapping[str, str], path: str) -> str | None:
        """Follow a path through a component's volumes and the first node's `extraMounts`."""
        on_node = PurePosixPath(through(volumes, path) or path)
        if on_node.parent == PKI and on_node.name in self._pki_files:
            return str(self._layout.pki / self._pki_files[on_node.name])
        return self._mounts.use(0, str(on_node))

    def _visible_files(self, volumes: Mapping[str, str]) -> dict[str, str]:
        """The paths of this machine that a component sees, by its own paths. Its configuration files may name them."""
        paths = [str(PKI / name) for name in self._pki_files]
        mounts = [PurePosixPath(mount.container_path) for mount in self._nodes[0].extra_mounts]
        for inside, on_node in {str(PKI): str(PKI), **volumes}.items():  # kubeadm itself mounts the first
            paths.append(inside)
            paths += [str(inside / mount.relative_to(on_node)) for mount in mounts if mount.is_relative_to(on_node)]
        return {path: found for path in paths if (found := self._locate(volumes, path))}

    def _read_node(self, index: int, registration: Fields, kubelet: Fields) -> None:
        patched = self._patched
        gates = _states({**self._config.feature_gates, **kubelet.below('featureGates')})
        own_taints = registration.items('nodeRegistration.taints', dict)
        taints = [*(own_taints or ()), *(kubelet.items('registerWithTaints', dict) or ())]
        with self._flags(registration, _KUBELET_FLAGS) as (flags, warn):
            patched.domain = flags.one('cluster-domain', kubelet.text('clusterDomain')) or patched.domain
            self._gates.append(gates | _pairs(flags.many('feature-gates')))  # a kubelet merges its flag and its file
            labels = _replaced(self._nodes[index].labels, flags, 'node-labels', warn)
            found = components.of_kubelet(kubelet, flags, partial(self._mounts.use, index), warn)
            found += _taint_flags([*map(_as_flag, taints), *flags.many('register-with-taints')])
        for label in filter(is_reserved_label, labels):
            self._warn(f'labels: a kubelet refuses {label}, so kind would make no cluster; set it with `kubectl label`')
        patched.nodes.append(PatchedNode(labels, found, own_taints is not None))
        registration.warn_of_rest(self._warn)
        kubelet.warn_of_rest(self._warn)


class UpstreamReader(Reader):
    """The reader for `--control-plane upstream`, whose programs get their flags untranslated."""

    _pki_files = PKI_FILES | {'sa.pub': 'sa.pub'}

    def _flags_for(self, program: Role, flags: Flags, volumes: Mapping[str, str], warn: Warn) -> list[str]:
        found = components.for_upstream(flags, partial(self._locate, volumes), str(self._layout.log('audit')), warn)
        return [f'{program}={flag}' for flag in found]


def _volumes(fields: Fields, component: str) -> dict[str, str]:
    """The node's paths of a component's `extraVolumes`, by the paths at which the component sees them."""
    volumes = fields.items(f'{component}.extraVolumes', dict) or ()
    return {str(volume.get('mountPath')): str(volume.get('hostPath')) for volume in volumes}


def _replaced(configured: Mapping[str, object], flags: Flags, name: str, warn: Warn) -> dict[str, str]:
    """The entries of a flag that kind makes from a field of its configuration. A patch replaces the whole flag."""
    if name not in flags.left:
        return _states(configured)
    patched = _pairs(flags.many(name))
    lost = [key for key in configured if key not in patched]
    if lost:
        warn(f'{name} replaces the field of the configuration, as in kind, and so drops {", ".join(lost)}')
    return patched


def _states(entries: Mapping[str, object]) -> dict[str, str]:
    return {key: patches.as_text(value) for key, value in entries.items()}


def _pairs(texts: Iterable[str]) -> dict[str, str]:
    """The values of `KEY=VALUE` texts by their keys. A gate may name its component `kube`."""
    return {key.removeprefix('kube:'): value for key, _, value in (text.partition('=') for text in texts)}


def _as_texts(entries: Mapping[str, str]) -> list[str]:
    return [f'{key}={value}' if value else key for key, value in entries.items()]


def _as_flag(taint: Obj) -> str:
    value = f'={patches.as_text(taint["value"])}' if taint.get('value') else ''
    return f'{taint.get("key", "")}{value}:{taint.get("effect", "")}'


def _taint_flags(taints: Sequence[str]) -> list[str]:
    try:
        checked = values.taints(tuple(dict.fromkeys(taints)))
    except ValueError as e:
        raise BadSetting(f'taints: {e}') from None
    return [f'register-with-taints={",".join(checked)}'] if checked else []
