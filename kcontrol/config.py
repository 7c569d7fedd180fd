"""Settings of the controller manager."""

import re
from pathlib import Path
from typing import Annotated

from kclient.election import Timing
from kcontrol import aliases
from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.contracts.pace import NAMESPACE, PACE_HELP, PaceName
from kcore.contracts.private import NODE_PREFIX, node_capacity
from kcore.ip import IPV4, family_of, ip_ranges, join_ranges
from kcore.settings import Address, Config, Field, IpAddress, Networks, relation
from kcore.validation import CheckedBy


def _identity(value: str) -> str:
    if not re.fullmatch(r'[A-Za-z0-9]([A-Za-z0-9_.:-]{0,251}[A-Za-z0-9])?', value):
        raise ValueError('must be 1 to 253 letters, digits, "-", "_", "." or ":"')
    return value


def _cidr(value: str) -> str:
    try:
        network = IPV4.range(value)
    except ValueError as e:
        raise ValueError(f'must be an IPv4 network such as 127.64.0.0/16: {e}') from None
    if network.prefixlen > 24:
        raise ValueError('must hold at least one /24')
    return value


def _pod_ranges(value: str) -> str:
    try:
        networks = ip_ranges(value)
    except ValueError as e:
        raise ValueError(f'must be a network such as 127.64.0.0/16, or one of each IP family: {e}') from None
    for network in networks:
        if not node_capacity(network):
            raise ValueError(f'must hold at least one /{NODE_PREFIX[family_of(network)]}')
    return join_ranges(networks)


def _our_controllers(asked: tuple[str, ...]) -> tuple[str, ...]:
    found: list[str] = []
    for entry in asked:
        if entry.removesuffix('-controller') == '-ttl-after-finished':
            raise ValueError('ttl-after-finished is a part of the controller job, and cannot be turned off alone')
        sign = '-' if entry.startswith('-') else ''
        found += [sign + name for name in aliases.ours(entry.removeprefix('-'))]
    return tuple(found)


class ControlConfig(Config):
    """Run Kubeling's controllers and scheduler."""

    env_prefix = 'KCONTROL_'

    kubeconfig: Path = Field(description='Kubeconfig of the controller manager.')
    scheduler_kubeconfig: Path | None = Field(None, description='Kubeconfig of the scheduler; default: --kubeconfig.')
    identity: Annotated[str, CheckedBy(_identity)] = Field(description='Unique name in leader election.')
    http: Address | None = Field(None, description='HOST:PORT for /healthz, /metrics and /debug.')
    cluster_cidr: Annotated[str, CheckedBy(_pod_ranges)] = Field(
        '127.64.0.0/16', description='Address range for pods. Dual stack: two ranges.'
    )
    cluster_domain: str = Field(
        CLUSTER_DOMAIN, description='Domain of Services, for backends of the type ExternalName.'
    )
    private_ranges: Networks = Field((), description='Address ranges of pods and Services that only nodes reach.')
    cluster_dns: IpAddress = Field('', description='Address of the Service kube-system/kube-dns; empty: there is none.')
    load_balancer_cidr: Annotated[str, CheckedBy(_cidr)] = Field(
        '127.192.0.0/16', description='Addresses of load balancers, unless ConfigMap kube-system/load-balancer has any.'
    )
    ingress_localhost_port: int = Field(
        0, ge=0, lt=65535, description='Port of localhost at which Ingresses answer HTTP; HTTPS has the next. 0: none.'
    )
    policy_dir: Path | None = Field(None, description="The local nodes' --policy-dir, which the ingress proxy reads.")
    gap_dir: Path | None = Field(None, description="Directory for this manager's list of gaps; see `kctl help strict`.")
    controllers: Annotated[tuple[str, ...], CheckedBy(_our_controllers)] = Field(
        ('*',), description='Controllers to run: * for all, -name to disable one.'
    )
    beside_upstream: bool = Field(
        False, description="Run on upstream's control plane: take another Lease, and publish no loopback endpoint."
    )
    scheduler: bool = Field(True, description='Run the scheduler too.')
    scheduler_config: Path | None = Field(None, description='KubeSchedulerConfiguration file with the profiles.')
    ingress_kubeconfig: Path | None = Field(None, description='Kubeconfig of the ingress proxy; without it none runs.')
    ingress_processes: int = Field(1, ge=0, le=64, description='Ingress proxy processes of this manager; 0: none.')
    lease_duration_s: float = Field(
        15.0, gt=0, description='Time without a renewal before a standby takes the leader lease.'
    )
    renew_deadline_s: float = Field(
        10.0, gt=0, description='The leader steps down if it cannot renew its lease for this long.'
    )
    retry_period_s: float = Field(2.0, gt=0, description='Interval between attempts to acquire or renew the lease.')
    node_monitor_period_s: float = Field(5.0, gt=0, description='Interval between checks of node heartbeats.')
    node_monitor_grace_period_s: float = Field(
        50.0, gt=0, description='Time without a heartbeat before a node is Unknown.'
    )
    node_startup_grace_period_s: float = Field(
        60.0, gt=0, description='Time that a new node has for its first heartbeat.'
    )
    pace: PaceName = Field('kubeling', description=PACE_HELP)
    namespace_deletion_delay_s: float = Field(
        NAMESPACE.seconds, ge=0, description='Time between the deletion of a namespace and that of its content.'
    )
    terminated_pod_gc_threshold: int = Field(12_500, description='Number of finished pods to keep; 0 or less: all.')

    legacy_service_account_token_clean_up_period_s: float = Field(
        365 * 86400.0,
        gt=0,
        description='A token Secret that is unused for this long is invalidated, and later deleted.',
    )

    cluster_signing_cert_file: Path | None = Field(None, description='CA that signs CertificateSigningRequests.')
    cluster_signing_key_file: Path | None = Field(None, description='Key of --cluster-signing-cert-file.')
    cluster_signing_duration_s: float = Field(365 * 86400.0, gt=0, description='Lifetime of signed certificates.')

    @relation
    def _relations(self) -> None:
        self.timing()
        if (self.cluster_signing_cert_file is None) != (self.cluster_signing_key_file is None):
            raise ValueError('cluster_signing_cert_file and cluster_signing_key_file belong together')
        if self.node_monitor_grace_period_s <= self.node_monitor_period_s:
            raise ValueError('node_monitor_grace_period_s must be greater than node_monitor_period_s')

    def timing(self) -> Timing:
        return Timing(self.lease_duration_s, self.renew_deadline_s, self.retry_period_s)

    def wants(self, name: str) -> bool:
        """Whether controller `name` is to run."""
        if f'-{name}' in self.controllers:
            return False
        return name in self.controllers or '*' in self.controllers
