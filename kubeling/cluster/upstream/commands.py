"""What upstream's programs need wherever Kubeling starts them: in a cluster, a script or a benchmark.

The flags are kubeadm's, except that the programs listen only on localhost.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from kubeling.cluster.settings.layout import LOCALHOST

Flags = dict[str, str | int | Path]
ISSUER = f'https://kubernetes.default.svc.{CLUSTER_DOMAIN}'


@dataclass(frozen=True, slots=True)
class ControlPlaneFlags:
    """The flags of the three programs."""

    pki: Path
    """A directory with the files `ca.crt`, `ca.key`, `sa.key` and `sa.pub`."""
    service_cidr: str

    def api_server(self, port: int, serving: tuple[Path, Path], etcd_servers: str) -> Flags:
        return listening(port, serving) | {
            'etcd-servers': etcd_servers,
            'client-ca-file': self.pki / 'ca.crt',
            'service-account-key-file': self.pki / 'sa.pub',
            'service-account-signing-key-file': self.pki / 'sa.key',
            'service-account-issuer': ISSUER,
            'service-cluster-ip-range': self.service_cidr,
            'authorization-mode': 'Node,RBAC',
            'enable-admission-plugins': 'NodeRestriction',
            'allow-privileged': 'true',
        }

    def controller_manager(self, kubeconfig: Path) -> Flags:
        return self.scheduler(kubeconfig) | {
            'root-ca-file': self.pki / 'ca.crt',
            'service-account-private-key-file': self.pki / 'sa.key',
            'flex-volume-plugin-dir': self.pki / 'flex-volumes',  # it creates the directory, by default in /usr
        }

    def scheduler(self, kubeconfig: Path) -> Flags:
        """The flags of a scheduler that listens nowhere."""
        return {'kubeconfig': kubeconfig, 'secure-port': 0}

    def signing(self) -> Flags:
        """The flags with which a controller manager, upstream's or ours, signs certificates."""
        return {'cluster-signing-cert-file': self.pki / 'ca.crt', 'cluster-signing-key-file': self.pki / 'ca.key'}


def listening(port: int, serving: tuple[Path, Path]) -> Flags:
    """The flags with which a program listens on localhost. `serving` is its certificate and its key."""
    certificate, key = serving
    return {'bind-address': LOCALHOST, 'secure-port': port, 'tls-cert-file': certificate, 'tls-private-key-file': key}


def arguments(flags: Mapping[str, object]) -> tuple[str, ...]:
    """Flags as the words of a command line. Go takes the value of a switch only in this form."""
    return tuple(f'--{name}={value}' for name, value in flags.items())
