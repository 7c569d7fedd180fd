"""The credentials and flags of the components of a cluster with upstream's control plane."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import orjson

from kcore import goyaml
from kcore.contracts.private import api_address
from kcore.env.disk import read_text
from kcore.ip import ip_ranges
from kcore.meta.objects import Obj
from kcore.meta.patch.merge import merge_patch
from kubeling.cluster import plan
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.credentials import Leaf
from kubeling.cluster.settings.layout import LOCALHOST, Role, host_and_port
from kubeling.cluster.upstream.bridge import EGRESS_SOCKET
from kubeling.cluster.upstream.commands import ControlPlaneFlags, Flags, arguments, listening

if TYPE_CHECKING:
    from kubeling.cluster.pki.certificates import Authority

ADD_ONS = Leaf('add-ons', 'kubeling:add-ons', (plan.SYSTEM_MASTERS,))
"""The user of the bridge and of our manager. Upstream gives the manager's usual user almost no rights."""
SERVING = Leaf('control-plane', 'kubeling:control-plane', serves=('localhost', LOCALHOST))
"""The certificate with which the controller manager, the scheduler and the bridge serve."""
OWN_CONTROLLERS = (
    *('volumeprovisioner', 'localvolume', 'storagecapacity', 'volumemodifier'),
    *('volumesnapshot', 'volumesnapshotcontent'),
    *('loadbalancer', 'gatewayclass', 'networkpolicy', 'networkpolicypeers', 'deviceclass'),
)
"""Our controllers that still run. They do what a cluster's CSI driver, cloud provider and network plugin would do."""
EGRESS_FILE = 'egress.json'
ENCRYPTION_FILE = 'encryption.json'
SCHEDULER_FILE = 'scheduler.json'


class UpstreamPlan(plan.ClusterPlan):
    """The plan with upstream's programs. Our components have no ports for health, as those need no credentials."""

    def prepare(self) -> None:
        super().prepare()
        self._authority.verifying_keys(plan.TOKEN_KEY)
        files = {
            self._pki / EGRESS_FILE: _egress(),
            self._pki / ENCRYPTION_FILE: _encryption(read_text(self._env.disk, self._pki / plan.SECRET_KEYS)),
        }
        for user in (plan.MANAGER, plan.SCHEDULER):
            files[self._kubeconfig(user)] = self._kubeconfig_with_paths(user)
        configuration = self._layout.settings.flags_of('kube-scheduler', 1).get('config')
        if configuration:
            files[self._pki / SCHEDULER_FILE] = self._scheduler_configuration(Path(configuration))
        for path, content in files.items():
            self._env.disk.replace(path, orjson.dumps(content, default=str))

    def _scheduler_configuration(self, file: Path) -> Obj:
        """The user's file with our kubeconfig in the place of kubeadm's. Beside it, `--kubeconfig` has no effect."""
        try:
            document = goyaml.load(self._env.disk.read(file))
        except OSError as e:
            raise ClusterError(f"the scheduler's --config: cannot read {file}: {e.strerror}.") from None
        except goyaml.ERRORS as e:
            raise ClusterError(f"the scheduler's --config: {goyaml.complaint(e, file)}") from None
        own: Obj = merge_patch(document, {'clientConnection': {'kubeconfig': str(self._kubeconfig(plan.SCHEDULER))}})
        return own

    def _clients(self) -> tuple[Leaf, ...]:
        return ADD_ONS, *super()._clients()

    def _leaves(self) -> Iterator[tuple[Authority, Leaf]]:
        yield from super()._leaves()
        yield self._authority, SERVING

    def _kubeconfig(self, user: Leaf) -> Path:
        return self._pki / f'{user.name}.kubeconfig'

    def _kubeconfig_with_paths(self, user: Leaf) -> Obj:
        """A kubeconfig that names the files of its certificate. Only then does client-go notice a renewal."""
        certificate, key = self._authority.ensure(user)
        cluster = {'server': self._layout.api_urls()[0], 'certificate-authority': self._ca}
        return {
            'apiVersion': 'v1',
            'kind': 'Config',
            'clusters': [{'name': 'own', 'cluster': cluster}],
            'users': [{'name': 'own', 'user': {'client-certificate': certificate, 'client-key': key}}],
            'contexts': [{'name': 'own', 'context': {'cluster': 'own', 'user': 'own'}}],
            'current-context': 'own',
        }

    def _flags(self, role: Role, n: int) -> tuple[str, ...]:
        settings = self._layout.settings
        common = ControlPlaneFlags(self._pki, self._layout.service_cidr)
        match role:
            case 'kube-apiserver':
                flags = self._api_server_flags(common)
            case 'kube-controller-manager':
                flags = self._controller_manager_flags(common) | self._client_flags(role, plan.MANAGER)
            case 'kube-scheduler':
                flags = common.scheduler(self._kubeconfig(plan.SCHEDULER)) | self._client_flags(role, plan.SCHEDULER)
            case 'bridge':
                return arguments(self._bridge_flags())
            case _:
                return super()._flags(role, n)
        if settings.upstream_gates:
            flags['feature-gates'] = ','.join(settings.upstream_gates)
        given = settings.flags_of(role, n)
        for name in given:  # as in kubeadm, the user's flag replaces ours, and may be repeated
            flags.pop(name, None)
        if 'authorization-config' in given:  # the server refuses it beside a mode, which kubeadm drops too
            flags.pop('authorization-mode', None)
        texts = settings.flag_texts(role, n)
        if role == 'kube-scheduler' and given.get('config'):
            flags['config'] = self._pki / SCHEDULER_FILE
            texts = [text for text in texts if not text.startswith('config=')]
        return *arguments(flags), *(f'--{text}' for text in texts)

    def _api_server_flags(self, common: ControlPlaneFlags) -> Flags:
        lay = self._layout
        servers, storage = self._storage()
        kubelet_certificate, kubelet_key = self._authority.ensure(plan.KUBELET_CLIENT)
        proxy_certificate, proxy_key = self._front_proxy.ensure(plan.FRONT_PROXY)
        return {
            **common.api_server(lay.address('api', 1)[1], self._authority.ensure(self._api(1)), servers),
            **storage,
            'advertise-address': api_address(ip_ranges(lay.cluster_cidr)[0]),
            'egress-selector-config-file': self._pki / EGRESS_FILE,
            'encryption-provider-config': self._pki / ENCRYPTION_FILE,
            'enable-bootstrap-token-auth': 'true',
            'kubelet-certificate-authority': self._ca,
            'kubelet-client-certificate': kubelet_certificate,
            'kubelet-client-key': kubelet_key,
            'kubelet-preferred-address-types': 'InternalIP',
            'proxy-client-cert-file': proxy_certificate,
            'proxy-client-key-file': proxy_key,
            'requestheader-client-ca-file': self._front_proxy.file,
            'requestheader-allowed-names': plan.FRONT_PROXY.user,
            'requestheader-username-headers': 'X-Remote-User',
            'requestheader-group-headers': 'X-Remote-Group',
            'requestheader-extra-headers-prefix': 'X-Remote-Extra-',
            'runtime-config': ','.join(lay.settings.upstream_apis),
            'shutdown-watch-termination-grace-period': '1s',  # or a user's watch would delay the stop by a minute
        }

    def _storage(self) -> tuple[str, Flags]:
        """The URLs of the store's members or of the user's etcd, and the other flags for that storage."""
        names = ('etcd-cafile', 'etcd-certfile', 'etcd-keyfile')
        if not self._layout.settings.storage:
            urls = ','.join(f'https://{host_and_port(address)}' for address in self.members().values())
            return urls, dict(zip(names, self.store_credentials(), strict=True))
        from kapi.storage.etcd.settings import parse  # noqa: PLC0415 — the supervisor needs nothing of `kapi`

        etcd = parse(urlsplit(self._layout.settings.storage))
        flags: Flags = {name: file for name, file in zip(names, (etcd.ca, etcd.cert, etcd.key), strict=True) if file}
        flags['etcd-prefix'] = f'{etcd.prefix}/registry'  # where `kctl` looks whether a prefix is taken
        if etcd.compact != 'always':
            flags['etcd-compaction-interval'] = 0
        scheme = 'https' if etcd.ca else 'http'
        return ','.join(f'{scheme}://{host_and_port(address)}' for address in etcd.endpoints), flags

    def _controller_manager_flags(self, common: ControlPlaneFlags) -> Flags:
        return {
            **common.controller_manager(self._kubeconfig(plan.MANAGER)),
            **common.signing(),
            'allocate-node-cidrs': 'true',
            'cluster-cidr': self._layout.cluster_cidr,
            'service-cluster-ip-range': self._layout.service_cidr,
            'controllers': '*,bootstrapsigner,tokencleaner',
            'use-service-account-credentials': 'true',
        }

    def _client_flags(self, role: Role, user: Leaf) -> Flags:
        """The flags that the controller manager and the scheduler share."""
        return listening(self._layout.address(role, 1)[1], self._authority.ensure(SERVING)) | {
            'authentication-kubeconfig': self._kubeconfig(user),
            'authorization-kubeconfig': self._kubeconfig(user),
            'leader-elect': 'false',  # there is only one, which would wait 15 s for its own Lease at each start
        }

    def _bridge_flags(self) -> Flags:
        lay = self._layout
        certificate, key = self._authority.ensure(SERVING)
        kubelet_certificate, kubelet_key = self._authority.ensure(plan.KUBELET_CLIENT)
        return {
            'kubeconfig': self._kubeconfig(ADD_ONS),
            'socket-dir': lay.bridge_sockets,
            'private-ranges': f'{lay.cluster_cidr},{lay.service_cidr}',
            'cluster-dns': lay.cluster_dns,
            'tls-cert': certificate,
            'tls-key': key,
            'client-ca': self._front_proxy.file,
            'kubelet-client-cert': kubelet_certificate,
            'kubelet-client-key': kubelet_key,
            'kubelet-ca': self._ca,
        }

    def _store_flags(self, n: int) -> dict[str, str]:
        flags = super()._store_flags(n)
        del flags['http']
        return flags

    def _manager_flags(self, n: int) -> dict[str, str]:
        flags = super()._manager_flags(n)
        del flags['http'], flags['scheduler-kubeconfig']
        return flags | {
            'kubeconfig': str(self._kubeconfig(ADD_ONS)),
            'controllers': ','.join(OWN_CONTROLLERS),
            'no-scheduler': '',
            'beside-upstream': '',
        }

    def _node_flags(self, n: int) -> dict[str, str]:
        flags = super()._node_flags(n)
        del flags['healthz-listen']
        if self._layout.settings.upstream_gates:
            flags['feature-gates'] = ','.join(self._layout.settings.upstream_gates)
        return flags


def _egress() -> Obj:
    """The configuration that sends the API server's connections through the bridge, except those to its store.

    A webhook with a URL counts as `controlplane`, and may have a private address too. The socket's path is relative to
    the server's working directory, since it may have only 107 bytes.
    """
    connection = {'proxyProtocol': 'HTTPConnect', 'transport': {'uds': {'udsName': EGRESS_SOCKET}}}
    return {
        'apiVersion': 'apiserver.k8s.io/v1beta1',
        'kind': 'EgressSelectorConfiguration',
        'egressSelections': [{'name': name, 'connection': connection} for name in ('cluster', 'controlplane')],
    }


def _encryption(key_file: str) -> Obj:
    """The configuration that encrypts Secrets at rest with the cluster's keys, as our API server does."""
    lines = (line.partition(' ') for line in key_file.splitlines() if line.strip() and not line.startswith('#'))
    keys = [{'name': name, 'secret': secret.strip()} for name, _, secret in lines]
    return {
        'apiVersion': 'apiserver.config.k8s.io/v1',
        'kind': 'EncryptionConfiguration',
        'resources': [{'resources': ['secrets'], 'providers': [{'secretbox': {'keys': keys}}]}],
    }
