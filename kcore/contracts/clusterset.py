"""What a hub and the agents of its members share about Services across clusters.

Members may have equal pod ranges. So each has a /16 of `MAPPED_PREFIXES`, and the others know its pods by those
addresses. Source of the labels and the domain: KEP-1645, the Multi-Cluster Services API.
"""

from dataclasses import dataclass, field

import orjson

from kcore.contracts.federation import GROUP
from kcore.ip import IPV4

CLUSTERSET_DOMAIN = 'clusterset.local'
SERVICE_LABEL = 'multicluster.kubernetes.io/service-name'
SOURCE_LABEL = 'multicluster.kubernetes.io/source-cluster'
CLUSTERSET_ADDRESS_ANNOTATION = 'kubeling.dev/clusterset-carrier'
"""The Node annotation with the IP:PORT at which its agent accepts links from other members."""
EXPORTED_ANNOTATION = f'{GROUP}/exported'
"""Marks the imported EndpointSlices that hold a member's own endpoints."""
ROSTER_ANNOTATION = f'{GROUP}/roster'
"""The annotation with an `AgentRoster`, on an empty EndpointSlice of kube-system. Agents watch slices anyway."""
MAPPED_PREFIXES = tuple(f'127.{octet}.' for octet in range(224, 255))


def prefix_of(address: str) -> str:
    """The /16 of an address, in the form `127.64.`."""
    return '{}.{}.'.format(*address.split('.'))


def with_prefix(address: str, prefix: str) -> str:
    """The same host or subnet in another /16."""
    return prefix + address.split('.', 2)[2]


@dataclass(frozen=True, slots=True)
class Agent:
    node: str
    pods: str
    """The podCIDR of the agent's node."""
    address: str
    port: int

    def __post_init__(self) -> None:
        pods = IPV4.range(self.pods)
        if not (pods.is_loopback or pods.is_private) or pods.prefixlen < 16 or not 0 < self.port < 65536:
            raise ValueError(f'node {self.node} has no carrier for {pods}')
        IPV4.address(self.address)


@dataclass(frozen=True, slots=True)
class AgentRoster:
    """The agents of one member."""

    member: str
    mapped: str
    """The range of MAPPED_PREFIXES by which other members address this member's pods."""
    authority: str
    """The member's certificate authority, as PEM."""
    agents: tuple[Agent, ...]
    own: bool = False
    """Whether the roster describes the cluster that stores it."""
    revoked: dict[str, str] = field(default_factory=dict)
    """The member's list of removed machines: see `kcore.contracts.revocation`. A new machine may have such a name."""

    @property
    def pods(self) -> str:
        """The prefix of the pods' real addresses."""
        return prefix_of(self.agents[0].pods)

    def encode(self) -> str:
        return orjson.dumps(self).decode()

    @staticmethod
    def decode(text: str) -> AgentRoster:
        """Parse the annotation's text. Raises ValueError."""
        try:
            given = orjson.loads(text)
            agents = tuple(Agent(a['node'], a['pods'], a['address'], a['port']) for a in given['agents'])
            revoked = {key: str(time) for key, time in dict(given.get('revoked', ())).items()}
            member = str(given['member'])
            authority = str(given['authority'])
            roster = AgentRoster(member, given['mapped'], authority, agents, given['own'], revoked)
        except (KeyError, TypeError) as e:
            raise ValueError(f'the roster is malformed: {e}') from e
        if roster.mapped not in MAPPED_PREFIXES or not agents:
            raise ValueError('the roster has no addresses or no agents')
        return roster
