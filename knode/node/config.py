"""Settings of one node agent."""

import re
from pathlib import Path
from typing import Annotated, Any, Literal

from kcore.contracts import nodemounts
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.pace import MOUNTED_CHANGE, PACE_HELP, PaceName
from kcore.contracts.private import CLUSTER_CIDR, SERVICE_CIDR, PublishedPort, check_ranges
from kcore.contracts.programs import ALLOW_BY_FLAG, MachinePrograms, StandInFiles, StandInWrites, programs_by_default
from kcore.ip import IPV6, families_of
from kcore.meta import quantity
from kcore.settings import Address, Config, Field, IpAddress, relation
from kcore.validation import CheckedBy
from knode.node.thresholds import parse_thresholds


def shutdown_phases(text: str) -> dict[int, float]:
    """Parse the shutdown's seconds by minimum pod priority, in the order in which pods end. Raises ValueError."""
    phases: dict[int, float] = {}
    for part in filter(None, text.split(',')):
        priority, equals, seconds = part.partition('=')
        try:
            phases[int(priority)] = float(seconds)
        except ValueError:
            equals = ''
        if not equals or phases[int(priority)] < 0:
            raise ValueError(f'shutdown_grace_period_by_pod_priority: {part!r} is not PRIORITY=SECONDS')
    return dict(sorted(phases.items()))


class NodeConfig(Config):
    """Kubeling node agent: registers a node and runs its pods as processes."""

    env_prefix = 'KNODE_'

    name: str = Field(min_length=1, max_length=253, description='Name of the Node object.')
    kubeconfig: Path = Field(description='Kubeconfig of the agent.')
    data_dir: Path = Field(description='Directory for the state of pods. It must survive restarts.')
    listen: Address = Field(
        '127.0.0.1:10250', description='HOST:PORT of the kubelet API; the host is the node address.'
    )
    tls_cert: Path | None = Field(None, description='Serving certificate (PEM).')
    tls_key: Path | None = Field(None, description='Key of --tls-cert.')
    client_ca: Path | None = Field(None, description='CA of trusted client certificates.')
    memory_dir: str = Field(
        '/dev/shm',  # noqa: S108 — looked at before it is used (knode.pods.memory_volumes)
        description='A tmpfs for Secret and token volumes where pods get no mounts; empty: always use the disk.',
    )
    volume_dir: Path | None = Field(
        None, description='Directory for the data of claims; default: in --data-dir. Local nodes can share it.'
    )
    sandbox: Literal['auto', 'namespaces', 'tracing'] = Field(
        'namespaces',
        description='How containers run. tracing needs no privilege, and is no security boundary; '
        'auto: tracing where namespaces cannot run images.',
    )
    user_ids: Literal['keep', 'single', 'range'] = Field(
        'keep', description="Without root: convert the data for one user id or for a range; keep: the data's own kind."
    )
    volume_capacity: str = Field(
        '', description='Maximum total size of claims in --volume-dir; default: its disk size.'
    )
    volume_stats_period_s: float = Field(60.0, gt=0, description='Interval between measurements of what claims use.')
    volume_pause_max_s: float = Field(
        120.0, ge=0, description='Longest pause of pods while their volumes are copied; 0: never pause them.'
    )
    url_file: Path | None = Field(None, description='File in which `kctl url` gives ports of 127.0.0.1 to Services.')
    policy_dir: Path | None = Field(
        None,
        description='Directory for the NetworkPolicies of traced pods; default: in --data-dir. Local nodes share it.',
    )
    pod_manifest_path: Path | None = Field(None, description='Directory of static pod manifests.')
    components_dir: Path | None = Field(
        None, description="Directory of a supervisor's records of components, which are shown as mirror pods."
    )
    cpu: str = Field('', description='CPU capacity in cores; default: that of the machine or its control group.')
    memory: str = Field('', description='Memory capacity; default: that of the machine or its control group.')
    ephemeral_storage: str = Field('', description='Local storage capacity; default: that of the disk.')
    pods: int = Field(110, ge=0, le=10_000, description='Maximum number of pods.')
    devices: tuple[str | dict[str, Any], ...] = Field(
        (), description='Devices for ResourceClaims: NAME=COUNT or a YAML file, with commas; see `kctl help devices`.'
    )
    labels: dict[str, str] = Field({}, description='Additional node labels: a=b,c=d.')
    register_with_taints: tuple[str, ...] = Field(
        (), description='Taints of a Node that the agent creates: KEY[=VALUE]:EFFECT,...'
    )
    cgroup_root: str = Field(
        '', description='Control group for all containers, e.g. /kubeling; empty: image containers use a delegated one.'
    )
    pod_network: Literal['auto', 'own', 'host', 'private'] = Field(
        'auto',
        description='Whether pods get a network of their own; auto: not with host:, py:// or venv: images; '
        'private: the node gets one too.',
    )
    cluster_cidr: str = Field(CLUSTER_CIDR, description='Address ranges of all pods, with --pod-network private.')
    service_cidr: str = Field(SERVICE_CIDR, description='Address ranges of Services, with --pod-network private.')
    loopback_block: int = Field(
        0, ge=0, lt=32, description='Traced pods with private addresses have their sockets in 127.(64 + this).0.0/16.'
    )
    publish: tuple[str, ...] = Field(
        (), description='Ports of the machine that lead to a port of this node or a load balancer: [IP:]8080:80[/udp].'
    )
    node_mounts: tuple[str, ...] = Field(
        (), description="Paths of the machine in a private node's root directory: MACHINE_PATH:NODE_PATH[:ro],..."
    )
    trust_traced_pods: bool = Field(
        default=False,
        description='Run traced containers, which are not isolated, also in baseline and restricted namespaces.',
    )
    machine_programs: MachinePrograms = Field(
        'refuse',
        description="Whether host:, py:// and venv: images run, and stand-ins may see the machine's files. "
        'A value machine of the two settings of stand-ins makes allow the default.',
    )
    machine_programs_remedy: str = Field(
        ALLOW_BY_FLAG.format(component='node agent'), description='How to allow such images, as their refusal says it.'
    )
    stand_in_files: StandInFiles = Field(
        'own', description="Which files stand-ins see: their own and the machine's programs, or all of the machine's."
    )
    stand_in_writes: StandInWrites = Field(
        'layer', description='Where stand-ins write outside their volumes: to their own layer, or to the machine.'
    )
    pod_pids_limit: Annotated[int, CheckedBy(lambda limit: max(limit, 0))] = Field(
        0, ge=-1, description='Maximum processes per pod; 0 or -1: no limit. Needs control groups.'
    )
    max_container_restart_period_s: float = Field(
        300.0, ge=1, le=300, description='Longest back-off of a container that crashes; from Kubernetes 1.35 on.'
    )
    restart_without_api: bool = Field(
        default=False,
        description='Run the pods of the previous agent before the API has listed them. A deleted pod may run again.',
    )
    heartbeat_s: float = Field(10.0, gt=0, description='Seconds between renewals of the node lease.')
    lease_duration_s: int = Field(40, ge=1, description='Duration of the node lease.')
    status_period_s: float = Field(300.0, gt=0, description='Interval between reports of an unchanged node status.')
    stats_period_s: float = Field(10.0, gt=0, description='Interval between samples of resource usage.')
    proxy_mode: Literal['userspace', 'none'] = Field(
        'userspace', description='How this node serves the addresses of Services.'
    )
    machine_network: Literal['auto', 'carrier', 'routes', 'vxlan'] = Field(
        'auto', description='How pod traffic reaches other machines; auto: as on the other nodes, else carrier.'
    )
    take_over: bool = Field(False, description='Replace the running agent of --data-dir without refusing a connection.')
    cluster_dns: IpAddress = Field(
        '', description='DNS server for pods: the address of the Service kube-system/kube-dns.'
    )
    host_address: IpAddress = Field(
        '', description="The address of host.docker.internal for pods, if that is not the agent's own machine."
    )
    feature_gates: tuple[str, ...] = Field((), description="The gates of upstream's API server; ours announces them.")
    cluster_domain: str = Field(
        CLUSTER_DOMAIN, pattern=r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$', description='Domain of Services and pods.'
    )
    api_port: int = Field(
        0, ge=0, le=65535, description="Port of a private node's address at which pods reach the API; 0: none."
    )
    api_balancer: Address | None = Field(
        None, description='IP:PORT of a balancer through which pods reach the API servers; default: none.'
    )
    dns_listen: Address | None = Field(
        None, description='HOST:PORT where this node answers queries sent to --cluster-dns; default: off.'
    )
    reserved_addresses: tuple[Address, ...] = Field(
        (), description='HOST:PORT of other components of this machine, where no Service or host port is served.'
    )
    eviction_hard: str = Field(
        'memory.available<100Mi,nodefs.available<128Mi,nodefs.inodesFree<1%,pid.available<5%',
        description='Thresholds at which pods are evicted at once, in the syntax of the kubelet.',
    )
    eviction_soft: str = Field('', description='Thresholds at which pods are evicted after a grace period.')
    eviction_soft_grace_period: str = Field(
        '', description='Grace periods of --eviction-soft, e.g. memory.available=1m30s.'
    )
    eviction_minimum_reclaim: str = Field(
        '', description='Amounts to free beyond a threshold, e.g. memory.available=50Mi.'
    )
    eviction_max_pod_grace_period: int = Field(
        0, ge=0, description='Maximum termination grace in seconds for a soft eviction.'
    )
    eviction_pressure_transition_period_s: float = Field(
        300.0, ge=0, description='How long a pressure condition stays after the pressure ends.'
    )
    image_sources: tuple[Literal['registry', 'catalogue'], ...] = Field(
        ('registry',),
        description='Sources of images, in order: registry, catalogue (built-in stand-ins).',
    )
    refuse_stand_ins: bool = Field(
        default=False, description='Run no stand-in, whatever the image sources are. A strict run sets this.'
    )
    gap_collection: Path | None = Field(
        None, description="A directory that gets a copy of the node's gaps while it exists. A strict run sets this."
    )
    registry_mirrors: dict[str, str] = Field(
        {},
        description='Mirrors to try before a registry: docker.io=https://a https://b,ghcr.io=https://c.',
    )
    insecure_registries: tuple[str, ...] = Field(
        (), description='HOST[:PORT] or CIDR of registries with any certificate or no TLS. Local HTTP needs no entry.'
    )
    registry_names: Path | None = Field(
        None, description='A directory with a file for each registry of this machine: its name, holding its address.'
    )
    registry_login_file: Path | None = Field(
        None, description="Registry credentials in the form of Docker's config.json, for the pulls of all pods."
    )
    user_logins: bool = Field(
        default=False, description="Also pull with the logins of the agent's user in Docker and Podman."
    )
    registry_agent: str = Field(
        '', description="HOST:PORT of the agent on the machine of the cluster's own registry, if that is another."
    )
    registry_port: int = Field(
        0, ge=0, le=65535, description="Port of the cluster's own registry, whose images are read from --image-dir."
    )
    image_dir: Path | None = Field(
        None, description='Directory for image layers; default: in --data-dir. Local nodes of one user can share it.'
    )
    pull_cache: str = Field(
        '', description="Directory in which a user's clusters share their downloads. Test clusters set this."
    )
    serialize_image_pulls: bool = Field(True, description='Pull one image at a time.')
    max_parallel_image_pulls: int = Field(
        0, ge=0, description='Maximum concurrent pulls with --no-serialize-image-pulls; 0: no limit.'
    )
    image_gc_high_threshold: int = Field(
        85, ge=0, le=100, description='Disk usage in percent at which unused images are removed; 100: never.'
    )
    image_gc_low_threshold: int = Field(
        80, ge=0, le=100, description='Disk usage in percent at which image removal stops.'
    )
    minimum_image_ttl_s: float = Field(120.0, ge=0, description='Minimum time that an unused image is kept.')
    maximum_image_ttl_s: float = Field(
        0.0, ge=0, description='An image that is unused for this long is removed even if there is space; 0: never.'
    )
    pace: PaceName = Field('kubeling', description=PACE_HELP)
    sync_frequency_s: float = Field(
        MOUNTED_CHANGE.seconds,
        gt=0,
        description='Polling interval for mounted ConfigMaps and Secrets that cannot be watched.',
    )
    shutdown_grace_period_s: float = Field(
        0.0, ge=0, description='Time for pods to terminate when the agent stops; 0: pods keep running.'
    )
    shutdown_grace_period_critical_pods_s: float = Field(
        0.0, ge=0, description='Part of --shutdown-grace-period-s reserved for critical pods, which stop last.'
    )
    shutdown_grace_period_by_pod_priority: str = Field(
        '',
        description='Shutdown seconds by minimum pod priority, e.g. 0=60,1000=20. Replaces the other shutdown flags.',
    )
    log_store_size: str = Field('1Gi', description='Disk space for logs that outlive their pods; 0: no log store.')
    log_store_age_s: float = Field(604800.0, gt=0, le=1e9, description='How long the log store keeps a line.')
    log_forward_elasticsearch: str = Field(
        '', description='Forward logs to this URL, e.g. https://HOST:9200/INDEX/_bulk.'
    )
    log_forward_loki: str = Field('', description='Forward logs to this URL, e.g. http://HOST:3100/loki/api/v1/push.')
    log_forward_headers_file: Path | None = Field(
        None, description='File with HTTP headers for forwarded logs, such as Authorization: one NAME: VALUE a line.'
    )
    log_forward_ca: Path | None = Field(None, description="CA of the targets of forwarded logs; default: the system's.")
    event_qps: float = Field(50.0, ge=0, description='Maximum events sent per second; 0: no limit.')
    event_burst: int = Field(100, ge=1, description='Maximum burst of events above --event-qps.')
    healthz_listen: Address | None = Field(
        None, description='HOST:PORT for /healthz without TLS. The kubelet uses port 10248.'
    )
    read_only_listen: Address | None = Field(
        None, description='HOST:PORT of a read-only API without TLS or authentication (kubelet: 10255); default: off.'
    )
    authorization_mode: Literal['Certificate', 'Webhook'] = Field(
        'Certificate',
        description='Access to the kubelet API: only the API server and administrators, or by SubjectAccessReview.',
    )

    @property
    def is_traced(self) -> bool:
        """Whether containers are traced. An agent replaces `auto` by its choice when it starts."""
        return self.sandbox == 'tracing'

    @property
    def expects_images(self) -> bool:
        """Whether real images may run: pulled ones, or those that a cluster loads into its store."""
        return 'registry' in self.image_sources or self.image_dir is not None

    @property
    def log_targets(self) -> dict[str, str]:
        """The URLs to which logs are forwarded, by the kind of target."""
        urls = {'elasticsearch': self.log_forward_elasticsearch, 'loki': self.log_forward_loki}
        return {name: url for name, url in urls.items() if url}

    @relation
    def _network(self) -> None:
        for text in self.publish:
            PublishedPort.parse(text)
        if self.pod_network == 'private':
            check_ranges(self.cluster_cidr, self.service_cidr)
        elif IPV6 in families_of(self.cluster_cidr) and self.proxy_mode != 'none':
            raise ValueError('IPv6 needs pod_network private')
        if self.proxy_mode == 'none' and (self.publish or self.pod_network == 'private'):
            raise ValueError('publish and pod_network private need proxy_mode userspace')

    @relation
    def _log_store(self) -> None:
        try:
            size = quantity.value(self.log_store_size)
        except ValueError as e:
            raise ValueError(f'log_store_size: {e}') from e
        if size < 1 << 20 and (size or self.log_targets):
            raise ValueError('log_store_size must be at least 1Mi, or 0 if no logs are forwarded')
        for name, url in self.log_targets.items():
            path, example = ('/.+', '/loki/api/v1/push') if name == 'loki' else ('/.+/_bulk', '/INDEX/_bulk')
            if not re.fullmatch(rf'https?://[^/@]+{path}(\?.*)?', url):
                raise ValueError(
                    f'log_forward_{name} must be a URL like https://HOST:PORT{example}; '
                    'credentials belong in log_forward_headers_file'
                )

    @relation
    def _node_mounts(self) -> None:
        if [nodemounts.parse(text) for text in self.node_mounts] and self.pod_network != 'private':
            raise ValueError('node_mounts needs pod_network private; otherwise a hostPath is a path of the machine')

    @property
    def programs(self) -> MachinePrograms:
        """`machine_programs`, with the default that follows from the settings of stand-ins."""
        if 'machine_programs' in self.model_fields_set:
            return self.machine_programs
        return programs_by_default(self.stand_in_files, self.stand_in_writes)

    @property
    def volume_store(self) -> Path:
        return (self.volume_dir or self.data_dir / 'persistent-volumes').absolute()

    @property
    def layer_store(self) -> Path:
        return (self.image_dir or self.data_dir / 'layers').absolute()

    @relation
    def _relations(self) -> None:
        parse_thresholds(
            self.eviction_hard, self.eviction_soft, self.eviction_soft_grace_period, self.eviction_minimum_reclaim
        )
        for name in ('cpu', 'memory', 'ephemeral_storage', 'volume_capacity'):
            try:
                if getattr(self, name):
                    quantity.parse(getattr(self, name))
            except ValueError as e:
                raise ValueError(f'{name}: {e}') from e
        if self.shutdown_grace_period_critical_pods_s > self.shutdown_grace_period_s:
            raise ValueError('shutdown_grace_period_critical_pods_s must not be greater than shutdown_grace_period_s')
        if shutdown_phases(self.shutdown_grace_period_by_pod_priority) and self.shutdown_grace_period_s:
            raise ValueError('shutdown_grace_period_by_pod_priority stands instead of shutdown_grace_period_s')
        if not self.image_sources or len(set(self.image_sources)) != len(self.image_sources):
            raise ValueError('image_sources must name registry, catalogue or both')
        if self.max_parallel_image_pulls and self.serialize_image_pulls:
            raise ValueError('max_parallel_image_pulls needs --no-serialize-image-pulls')
        if self.image_gc_low_threshold >= self.image_gc_high_threshold:
            raise ValueError('image_gc_low_threshold must be less than image_gc_high_threshold')
        if self.maximum_image_ttl_s and self.maximum_image_ttl_s <= self.minimum_image_ttl_s:
            raise ValueError('maximum_image_ttl_s must be greater than minimum_image_ttl_s')
        if self.lease_duration_s <= self.heartbeat_s:
            raise ValueError('lease_duration_s must be greater than heartbeat_s')
        if self.proxy_mode == 'none' and (self.cluster_dns or self.dns_listen):
            raise ValueError('cluster_dns and dns_listen need proxy_mode userspace')
        if self.dns_listen and self.dns_listen.endswith(':0'):
            raise ValueError('dns_listen must name a port: others are told of it')
        given = [self.tls_cert, self.tls_key, self.client_ca]
        if any(given) and not all(given):
            raise ValueError('tls_cert, tls_key and client_ca go together')
