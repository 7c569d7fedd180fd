"""The settings of a cluster. Options, kubeling.yaml, cluster.json and saved clusters all derive from these fields.

`declaration.Setting` explains the arguments of `setting`. A field's name is a key of stored files, so it must stay.
"""

import sys
from dataclasses import dataclass
from typing import Final, Literal

from kcore.contracts import simulation
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.private import CLUSTER_CIDR, SERVICE_CIDR
from kcore.features.gates import DEFAULT
from kcore.ip import IPV4, IPV6, Family, families_of
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import values
from kubeling.cluster.settings.declaration import UNLIMITED, Command, declared, setting

PORT_BASE = 6440
"""The default port base. API server 1 then listens on 6443, the conventional port."""
PORT_BASE_MAX = 65535 - 100
STORES_MAX = 9
NODES_MAX = 200
API_PROCESSES_MAX = 64
IP_FAMILIES = {'ipv4': (IPV4,), 'ipv6': (IPV6,), 'dual': (IPV4, IPV6)}
PodNetwork = Literal['loopback', 'private']
LOOPBACK: Final = 'loopback'
PRIVATE: Final = 'private'
OWN_ADDRESS = '{address}'
"""Stands for the address of a node's agent in `component_flags`."""
UPSTREAM = 'upstream'
CONTROL_PLANE_VARIABLE = 'KUBELING_CONTROL_PLANE'
PROGRAMS_VARIABLE = 'KUBELING_CONTROL_PLANE_DIR'
PACE_VARIABLE = 'KUBELING_PACE'
POD_NETWORK_VARIABLE = 'KUBELING_POD_NETWORK'
MACHINE_PROGRAMS_VARIABLE = 'KUBELING_MACHINE_PROGRAMS'
HERE = 'here'
ENGINES = ('docker', 'podman')

_LOCAL = Command.UP | Command.RUN
_LASTING = Command.UP | Command.SERVER
_IMAGES = Command.STARTS | Command.KIND
_RELEASE = _LOCAL | Command.TERMINAL | Command.SERVER | Command.UPGRADE


@dataclass(frozen=True, slots=True, kw_only=True)
class _KindSettings:
    """The settings that have no option. `kctl kind` derives them from its configuration file."""

    is_kind: bool = setting(
        False,
        'The components have the pods, names and ports that they have in kind.',
        commands=Command.NONE,
        travels=True,
    )
    component_flags: tuple[str, ...] = setting(
        (), 'Further flags of a role or of one component, such as api=event-ttl-s=60.', commands=Command.NONE
    )
    cluster_domain: str = setting(
        CLUSTER_DOMAIN, 'The domain of Services and pods.', commands=Command.NONE, fixed=True, travels=True
    )
    node_mounts: tuple[str, ...] = setting(
        (), 'The mounts of single nodes, such as node-2=/data:/mnt.', commands=Command.NONE, restored=False
    )
    registry_logins: str = setting(
        '', "Logins for the nodes' pulls, as the text of Docker's config.json.", commands=Command.NONE
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSettings(_KindSettings):
    """The settings that a data directory remembers. In a cluster of several machines, each has its own."""

    name: str = setting(
        '', 'Name in kubeconfigs: the context is kubeling-NAME. Default: the directory.', check=values.check_name
    )

    # The components
    stores: int = setting(
        3,
        'Store members, an odd number (3; 1 for `cluster run`).',
        commands=_LOCAL,
        fixed=True,
        travels=True,
        between=range(1, STORES_MAX + 1),
    )
    storage: str = setting(
        '',
        'Keep the objects in an existing etcd: etcd://a,b,c. No store member runs then.',
        commands=_LASTING,
        metavar='URL',
    )
    nodes: int = setting(2, 'Node agents (2).', commands=_LOCAL, travels=True, between=range(NODES_MAX + 1))
    node_names: tuple[str, ...] = setting(
        (),
        'The names of the first Nodes, where they are not node-1, node-2 and so on.',
        commands=Command.NONE,
        travels=True,
        saved_items_max=NODES_MAX,
    )
    simulated_nodes: int = setting(
        0,
        'Nodes whose pods have no processes; thousands fit (0).',
        travels=True,
        between=range(simulation.NODES_MAX + 1),
    )
    apis: int = setting(
        1,
        'API servers that share the port, to use several cores (1).',
        option='api-processes',
        between=range(1, API_PROCESSES_MAX + 1),
    )
    shared_api_port: bool = setting(False, 'All API servers listen on the port of the first.', commands=Command.NONE)
    managers: int = setting(2, 'Managers, of which one leads.', commands=Command.NONE)
    single_process: bool = setting(
        False,
        'Run all components in one process, which takes less memory and only one core. A new cluster does not.',
        commands=_LOCAL,
    )
    without: tuple[str, ...] = setting(
        (),
        "Leave out controllers, scheduler or both, to run others; '' runs all.",
        travels=True,
        metavar='PARTS',
        parse=values.comma_set,
        check=values.check_without,
    )
    component_pods: bool = setting(
        False,
        'Show the components as mirror pods in kube-system, with their logs. A new cluster does not.',
        commands=_LOCAL | Command.SERVER,
        travels=True,
    )
    pace: str = setting(
        'kubeling',
        'kubernetes: keep its delays, so that a test which forgets to wait fails here too (kubeling).',
        commands=_LOCAL | Command.TERMINAL | Command.KIND,
        variable=PACE_VARIABLE,
        choices=('kubeling', 'kubernetes'),
    )

    # The control plane
    control_plane: str = setting(
        'kubeling',
        'For a new cluster. upstream: the API server, controller manager and scheduler of Kubernetes itself, with '
        "Kubeling's nodes. It implies --pod-network private (kubeling).",
        commands=_LOCAL | Command.KIND,
        fixed=True,
        variable=CONTROL_PLANE_VARIABLE,
        choices=('kubeling', UPSTREAM),
    )
    control_plane_dir: str = setting(
        '',
        'The directory of the upstream binaries; implies --control-plane upstream. Default: the PATH, else a pull.',
        commands=_LOCAL | Command.KIND,
        metavar='DIR',
        variable=PROGRAMS_VARIABLE,
        parse=values.absolute,
    )
    # Our API server keeps these three in the store.
    upstream_version: str = setting('', "The version of upstream's programs at the last start.", commands=Command.NONE)
    upstream_gates: tuple[str, ...] = setting((), 'Their --feature-gates.', commands=Command.NONE)
    upstream_apis: tuple[str, ...] = setting((), "Their API server's --runtime-config.", commands=Command.NONE)

    # Authentication, authorization and admission
    authentication_config: str = setting(
        '',
        "An AuthenticationConfiguration for the API server; '' removes it.",
        commands=_LOCAL | Command.SERVER,
        metavar='FILE',
        parse=values.absolute,
    )
    authorization_config: str = setting(
        '',
        "An AuthorizationConfiguration for the API server; '' removes it.",
        commands=_LOCAL | Command.SERVER,
        metavar='FILE',
        parse=values.absolute,
    )
    authorization_mode: str = setting(
        '',
        "The API server's authorizers in order. The components need Node and RBAC (Node,RBAC).",
        commands=_LOCAL | Command.SERVER,
        metavar='MODES',
    )
    admission_control_config_file: str = setting(
        '',
        "An AdmissionConfiguration for the API server, as with Pod Security's defaults; '' removes it.",
        commands=_LOCAL | Command.SERVER,
        metavar='FILE',
        parse=values.absolute,
    )

    # The network
    port_base: int = setting(
        PORT_BASE,
        f'First port of a new cluster; API servers listen on this port + 3 ({PORT_BASE}).',
        commands=_LASTING | Command.TERMINAL,
        fixed=True,
        between=range(1024, PORT_BASE_MAX + 1),
    )
    pod_network: PodNetwork = setting(  # noqa: RUF009 — a text is immutable
        LOOPBACK,
        'For a new cluster. private (default, where the machine allows it): each node has a network and files of its '
        f'own. loopback: this machine reaches every pod, and shares its ports. Also {POD_NETWORK_VARIABLE}.',
        commands=Command.STARTS,
        fixed=True,
        travels=True,
        user_default=True,
        choices=(LOOPBACK, PRIVATE),
    )
    pod_range: str = setting(
        '',
        f'The private addresses of pods and nodes ({CLUSTER_CIDR}, if it is free); or one range of each family.',
        commands=Command.STARTS,
        fixed=True,
        user_default=True,
        option='cluster-cidr',
        metavar='CIDR',
    )
    service_range: str = setting(
        '',
        f'The private addresses of Services ({SERVICE_CIDR}, if it is free); or one range of each family.',
        commands=Command.STARTS,
        fixed=True,
        user_default=True,
        option='service-cidr',
        metavar='CIDR',
    )
    published: tuple[str, ...] = setting(
        (),
        'Map a port of localhost to the ingress, a load balancer, a node port or a host port; repeatable.',
        commands=Command.STARTS,
        restored=False,
        option='publish',
        metavar='[IP:]PORT:PORT[/udp]',
        parse_all=values.published_ports,
    )
    network: str = setting(
        '',
        'First server: how pods reach other machines. routes and vxlan need root. Default: carrier.',
        commands=Command.SERVER,
        choices=('carrier', 'routes', 'vxlan'),
    )
    tls_sans: tuple[str, ...] = setting(
        (),
        'Another name or address of the API server; may be repeated.',
        commands=Command.SERVER,
        option='tls-san',
        check=values.check_tls_sans,
    )

    # The nodes
    mounts: tuple[str, ...] = setting(
        (),
        'Mount a path of this machine in each node with private addresses; may be repeated.',
        commands=Command.STARTS,
        restored=False,
        option='mount',
        metavar='PATH:NODE_PATH[:ro]',
        parse_all=values.mounts,
    )
    devices: tuple[str, ...] = setting(
        (),
        "Devices of each node for ResourceClaims, such as gpu=2; may be repeated. '' removes them.",
        commands=_LOCAL | Command.MACHINES,
        travels=True,
        restored=False,
        metavar='NAME=COUNT|FILE',
        parse_all=values.devices,
        saved_pattern=r'[a-z0-9][-a-z0-9.]{0,62}=[0-9]{1,4}',
    )
    sandbox: str = setting(
        'auto',
        'How containers run. tracing needs no privilege, and is no security boundary. auto takes it where namespaces '
        'cannot run images (auto; namespaces for `kctl server` and `kctl agent`).',
        commands=_IMAGES,
        user_default=True,
        earlier='namespaces',
        on_machines='namespaces',
        variable='KNODE_SANDBOX',
        choices=('auto', 'namespaces', 'tracing'),
    )
    machine_programs: str = setting(
        'refuse',
        'Whether pods may run host programs: host:, py:// and venv: images, which have all your permissions (refuse).',
        commands=_LOCAL | Command.TERMINAL | Command.KIND | Command.SERVER,
        travels=True,
        earlier='allow',
        variable=MACHINE_PROGRAMS_VARIABLE,
        choices=('allow', 'refuse'),
    )
    stand_in_files: str = setting(
        'own',
        "Which files the stand-ins of images see: their own and the machine's programs, or all of the machine's (own). "
        'For a new local cluster, machine implies --machine-programs allow.',
        commands=_IMAGES,
        travels=True,
        variable='KNODE_STAND_IN_FILES',
        choices=('own', 'machine'),
    )
    stand_in_writes: str = setting(
        'layer',
        'Where the stand-ins of images write outside their volumes. With machine, a pod can read, change and remove '
        'your files (layer). For a new local cluster, machine implies --machine-programs allow.',
        commands=_IMAGES,
        variable='KNODE_STAND_IN_WRITES',
        choices=('layer', 'machine'),
    )
    labels: str = setting('', 'Further node labels, a=b,c=d.', commands=Command.MACHINES, check=values.check_labels)
    taints: tuple[str, ...] = setting(
        (),
        'A taint that the node registers with; may be repeated.',
        commands=Command.MACHINES,
        restored=False,
        option='node-taint',
        metavar='KEY[=VALUE]:EFFECT',
        parse_all=values.taints,
    )
    disable_agent: bool = setting(
        False,
        'Run no pods on this server. Default: run pods.',
        commands=Command.SERVER,
        restored=False,
        opposite='enable-agent',
    )
    """Whether this server runs no pods.

    The node agent still runs, because the API server and the ingress reach pods through it.
    """

    # The images
    image_sources: tuple[str, ...] = setting(
        ('registry',),
        'Where images come from, in order: registry, catalogue (stand-ins). Default: registry.',
        commands=_IMAGES,
        travels=True,
        user_default=True,
        variable='KUBELING_IMAGE_SOURCES',
        parse=values.comma_list,
        check=values.check_image_sources,
    )
    registry_mirrors: tuple[str, ...] = setting(
        (),
        'A mirror to try before REGISTRY (docker.io); may be repeated.',
        commands=_IMAGES,
        user_default=True,
        option='registry-mirror',
        metavar=values.MIRROR_FORM,
        parse_all=values.mirrors,
    )
    insecure_registries: tuple[str, ...] = setting(
        (),
        'A registry with any certificate or no TLS; may be repeated.',
        commands=_IMAGES,
        user_default=True,
        option='insecure-registry',
        metavar=values.INSECURE_FORM,
        parse_all=values.insecure_registries,
    )
    user_logins: bool = setting(
        False,
        "Let every pod's pulls use your own logins of Docker and Podman. A new cluster does not.",
        commands=_IMAGES,
        user_default=True,
        earlier=True,
    )
    registry: bool = setting(
        False,
        'Serve a registry on localhost for your own images. A new cluster does not.',
        commands=_LOCAL | Command.KIND | Command.SERVER,
        travels=True,
    )
    registry_port: int = setting(
        0,
        'Port of the built-in registry (PORT_BASE+15); implies --registry.',
        commands=_LOCAL | Command.KIND | Command.SERVER,
        metavar='PORT',
        between=range(1024, values.PORT_MAX + 1),
    )

    # Scheduled backups. They are not restored, or the rehearsal of a restore would overwrite the original's backups.
    backup_schedule: str = setting(
        '', 'When to back up, in UTC: "0 3 * * *", "@every 6h".', commands=_LASTING, restored=False, metavar='CRON'
    )
    backup_dir: str = setting(
        '',
        'Where scheduled backups are written.',
        commands=_LASTING,
        restored=False,
        metavar='DIR',
        parse=values.absolute,
    )
    backup_passphrase_file: str = setting(
        '',
        'File with the passphrase of scheduled backups.',
        commands=_LASTING,
        restored=False,
        metavar='FILE',
        parse=values.absolute,
    )
    backup_keep: int = setting(
        7,
        'How many scheduled backups are kept (7).',
        commands=_LASTING,
        restored=False,
        metavar='N',
        between=range(1, UNLIMITED),
    )
    backup_copy_dir: str = setting(
        '',
        'A second directory for scheduled backups.',
        commands=_LASTING,
        restored=False,
        metavar='DIR',
        parse=values.absolute,
    )
    backup_command: str = setting(
        '', 'Shell command that copies a complete backup, "$1".', commands=_LASTING, restored=False, metavar='COMMAND'
    )

    @property
    def is_upstream(self) -> bool:
        return self.control_plane == UPSTREAM

    def require_linux_for_upstream(self) -> None:
        if self.is_upstream and sys.platform != 'linux':
            raise ClusterError('--control-plane upstream needs Linux; leave it out, or run kctl in a Linux container.')

    def require_own_control_plane(self, feature: str) -> None:
        """Raise ClusterError if the cluster has upstream's control plane, which lacks this feature."""
        self.require_linux_for_upstream()  # elsewhere the feature may be a default, which the user has not asked for
        if self.is_upstream:
            raise ClusterError(f"{feature} needs Kubeling's own API server, not --control-plane upstream.")

    @property
    def is_private(self) -> bool:
        return self.pod_network == PRIVATE

    @property
    def families(self) -> tuple[Family, ...]:
        """The IP families of pods and Services, the primary one first."""
        return families_of(self.pod_range)

    @property
    def has_component_pods(self) -> bool:
        return self.component_pods or self.is_kind

    @property
    def all_mounts(self) -> tuple[str, ...]:
        """The mounts that at least one node has."""
        return (*self.mounts, *(text.partition('=')[2] for text in self.node_mounts))

    def flags_of(self, role: str, n: int) -> dict[str, str]:
        """The further flags of a component. One with an empty value is a switch."""
        return {flag: value for flag, _, value in (text.partition('=') for text in self.flag_texts(role, n))}

    def flag_texts(self, role: str, n: int) -> list[str]:
        """The further flags of a component as `NAME=VALUE`, with those that are repeated."""
        texts = _addressed_to(role, self.component_flags) + _addressed_to(f'{role}-{n}', self.component_flags)
        if role in {'api', 'kube-apiserver'}:
            passed_on = {
                'authentication-config': self.authentication_config,
                'authorization-config': self.authorization_config,
                'authorization-mode': self.authorization_mode,
                'admission-control-config-file': self.admission_control_config_file,
            }
            texts += [f'{flag}={value}' for flag, value in passed_on.items() if value]
        return texts

    def mounts_of(self, n: int) -> tuple[str, ...]:
        """The mounts of node `n`."""
        return (*self.mounts, *_addressed_to(f'node-{n}', self.node_mounts))


def _addressed_to(name: str, entries: tuple[str, ...]) -> list[str]:
    return [text.removeprefix(f'{name}=') for text in entries if text.startswith(f'{name}=')]


@dataclass(frozen=True, slots=True, kw_only=True)
class StartSettings(ClusterSettings):
    """All settings that a command can give. Those added here are remembered in other places."""

    # The ranges of pods and Services say which families a cluster has.
    ip_family: str = setting(
        '',
        'For a new cluster: the addresses of pods and Services. ipv6 and dual imply --pod-network private.',
        commands=Command.STARTS,
        choices=tuple(IP_FAMILIES),
    )
    # The store keeps the release of Kubernetes; see `kubeling.cluster.release`.
    kubernetes_version: str = setting(
        '',
        f'The release of Kubernetes to serve. A new cluster, and `upgrade --check`: {DEFAULT.release}.',
        commands=_RELEASE,
        travels=True,
        user_default=True,
        metavar='1.NN',
    )
    feature_gates: tuple[str, ...] = setting(
        (),
        "Feature gates that differ from the release's defaults; '' clears the list.",
        commands=_RELEASE,
        travels=True,
        user_default=True,
        metavar='NAME=BOOL,...',
        parse_all=values.comma_lists,
    )
    runtime_config: tuple[str, ...] = setting(
        (),
        "APIs to enable or disable: api/all, GROUP/VERSION or GROUP/VERSION/RESOURCE; '' clears the list.",
        commands=_RELEASE,
        travels=True,
        user_default=True,
        metavar='API=BOOL,...',
        parse_all=values.comma_lists,
    )

    # container.json has these; see `kubeling.cluster.container`.
    runs_in: str = setting(
        '',
        'Where a new cluster runs: here, or in one container. Default: here on Linux, else an engine that runs.',
        commands=Command.UP | Command.KIND | Command.RESTORE,
        user_default=True,
        option='in',
        variable='KUBELING_IN',
        choices=(HERE, *ENGINES),
    )
    base_image: str = setting(
        '',
        "With --in: the container's base image; it needs python3 and pip. Default: the official Python image.",
        commands=Command.UP | Command.KIND | Command.RESTORE,
        user_default=True,
        variable='KUBELING_BASE_IMAGE',
        metavar='IMAGE',
        parse=values.not_empty,
    )

    # The directory of the volumes records its user ids.
    user_ids: str = setting(
        '',
        'Without root: convert the volumes for one user id in each container, or for a range (uidmap).',
        choices=('single', 'range'),
    )

    # `MachineLayout` has the name and the address of a machine.
    machine: str = setting(
        '',
        'Name of the machine and its node. Default: the host name.',
        commands=Command.MACHINES,
        option='name',
        parse=values.not_empty,
    )
    address: str = setting(
        '',
        'Where the other machines reach this one. Default: found by routing.',
        commands=Command.SERVER,
        metavar='IP',
        parse=values.not_empty,
    )


SETTINGS = declared(StartSettings)
"""The declarations of all settings, by name."""
REMEMBERED = declared(ClusterSettings)
"""The declarations of the settings in cluster.json."""


def family_option(families: tuple[Family, ...]) -> str:
    """The value of `--ip-family` for a cluster with these families."""
    return next(name for name, listed in IP_FAMILIES.items() if set(listed) == set(families))
