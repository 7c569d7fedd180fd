"""Settings of the ingress proxy."""

from pathlib import Path

from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kcore.settings import Config, Field, Networks


class IngressConfig(Config):
    """Serve Ingresses and Gateways. The controller manager starts this when it is needed."""

    env_prefix = 'KINGRESS_'

    kubeconfig: Path = Field(description='Kubeconfig with the ClusterRole kubeling:ingress.')
    identity: str = Field(min_length=1, description='Unique name in the election of the process that writes statuses.')
    cluster_domain: str = Field(
        CLUSTER_DOMAIN, description='Domain of Services, for backends of the type ExternalName.'
    )
    private_ranges: Networks = Field((), description='Address ranges of pods and Services that only nodes reach.')
    load_balancer_cidr: str = Field(
        '127.192.0.0/16', description='Loopback range of load balancers, which locates traced pods.'
    )
    localhost_port: int = Field(0, description='Port of localhost for HTTP; HTTPS has the next one. 0: none.')
    policy_dir: Path | None = Field(None, description="The local nodes' --policy-dir, for traced backends.")
    gap_dir: Path | None = Field(None, description="Directory for this proxy's list of gaps; see `kctl help strict`.")
    supervised: bool = Field(False, description='Standard input is a socket: echo it, and shut down when it closes.')
