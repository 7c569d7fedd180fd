"""Settings of a node simulator."""

from pathlib import Path
from typing import Annotated, Any, Literal

from kcore.contracts.simulation import NODES_MAX, node_name, nodes_of, simulator_of
from kcore.meta import quantity
from kcore.settings import Config, Field, relation
from kcore.validation import CheckedBy


def _amount(text: str) -> str:
    if quantity.parse(text) <= 0:
        raise ValueError('must be greater than 0')
    return quantity.canonical(text)


class FleetConfig(Config):
    """Simulate up to a thousand nodes and their pods."""

    env_prefix = 'KSIMULATOR_'

    kubeconfig: Path = Field(description='Kubeconfig of the simulator.')
    nodes: int = Field(ge=1, le=NODES_MAX, description='Simulated nodes of the whole cluster.')
    number: int = Field(1, ge=1, description='Which thousand of them this process runs.')
    taint: bool = Field(False, description='Give the nodes the taint kubeling.dev/simulated:NoSchedule.')
    cpu: Annotated[str, CheckedBy(_amount)] = Field('32', description='CPU capacity of each node.')
    memory: Annotated[str, CheckedBy(_amount)] = Field('256Gi', description='Memory capacity of each node.')
    pods: int = Field(110, ge=1, le=250, description='Pod capacity of each node.')
    devices: tuple[str | dict[str, Any], ...] = Field(
        (),
        description='Devices of each node: NAME=COUNT or a YAML file, with commas; see `kctl help devices`.',
    )
    ip_families: tuple[Literal['IPv4', 'IPv6'], ...] = Field(
        ('IPv4',), min_length=1, description='IP families of new nodes, the primary one first.'
    )
    zones: int = Field(3, ge=1, description='Number of zones that the nodes are spread over.')
    lease_duration_s: int = Field(600, ge=40, description='Duration of node leases. They are renewed four times in it.')
    gap_dir: Path | None = Field(
        None, description="Directory for this simulator's list of gaps; see `kctl help strict`."
    )

    def names(self) -> list[str]:
        return [node_name(n) for n in nodes_of(self.number, self.nodes)]

    @relation
    def _has_nodes(self) -> None:
        if not nodes_of(self.number, self.nodes):
            raise ValueError(f'--number must be at most {simulator_of(self.nodes)} for {self.nodes} nodes')
