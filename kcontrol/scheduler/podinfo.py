"""`PodInfo`: one version of a pod as the scheduler reads it, parsed once, immutable."""

from collections.abc import Iterable
from typing import NamedTuple

from kcontrol.scheduler import resources
from kcontrol.scheduler.resources import Amounts
from kcontrol.scheduler.terms import (
    Labels,
    NodeRules,
    PodTerm,
    Spread,
    Toleration,
    parse_node_rules,
    parse_pod_terms,
    parse_spread,
    parse_tolerations,
)
from kcontrol.volumes import claims_by_origin
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.podresources import long_running

DEFAULT_SCHEDULER = 'default-scheduler'
NOT_STARTED = '~'
"""The start time of a pod that has not started. It sorts after every real time, so such a pod is the youngest."""


class HostPort(NamedTuple):
    """A port of the host; an empty `ip` stands for all addresses."""

    ip: str
    protocol: str
    port: int


class PodInfo(NamedTuple):
    """Everything that scheduling needs to know of a pod. Identity is `uid`; two versions are two objects."""

    node: str
    """The node on which the pod is bound or assumed; empty while it is pending."""
    obj: Obj
    started: str
    """status.startTime (RFC 3339, hence ordered as text), or NOT_STARTED."""
    uid: str
    namespace: str
    name: str
    labels: Labels
    priority: int
    preempts: bool
    """Whether the pod may preempt others: its preemptionPolicy is not Never."""
    nominated: str
    """The node on which room is reserved for the pod. status.nominatedNodeName follows this."""
    gated: bool
    deleting: bool
    resizing: bool
    scheduler: str
    requests: Amounts
    scoring_cpu: int
    scoring_memory: int
    ports: tuple[HostPort, ...]
    tolerations: tuple[Toleration, ...]
    node_rules: NodeRules
    terms: tuple[PodTerm, ...]
    spread: tuple[Spread, ...]
    claims: tuple[tuple[str, bool], ...]
    """Names of the claims, and whether each is made for this pod (an ephemeral volume)."""
    wants_devices: bool
    """Whether the pod has ResourceClaims, or extended resources that devices might provide."""
    owner: tuple[str, str]
    """Kind and name of the controlling owner; two empty texts without one."""

    @property
    def key(self) -> str:
        return f'{self.namespace}/{self.name}'

    def at(self, node: str) -> PodInfo:
        """A copy of the pod that is placed on `node`."""
        return PodInfo(node, *self[1:])

    def with_room_on(self, node: str) -> PodInfo:
        """A copy of the pod that is nominated for `node`. An empty name clears the nomination."""
        return self._replace(nominated=node)

    def unchanged_in(self, obj: Obj) -> PodInfo | None:
        """Reuse this parsed pod for its newer version `obj`; None if that differs so much that it must be parsed again.

        Most updates need no parsing.
        """
        meta = obj['metadata']
        same = (
            (meta.get('labels') or {}) == self.labels
            and ('deletionTimestamp' in meta) == self.deleting
            and obj['spec'] == {**self.obj['spec'], 'nodeName': self.node}
            and not self.resizing
            and not resources.held(obj)
        )
        return PodInfo(self.node, obj, status_of(obj).get('startTime') or NOT_STARTED, *self[3:]) if same else None


def parse_pod(obj: Obj) -> PodInfo:
    """Parse a Pod object into a `PodInfo`."""
    meta = obj['metadata']
    spec = spec_of(obj)
    status = status_of(obj)
    namespace = meta.get('namespace', '')
    labels = meta.get('labels') or {}
    affinity = spec.get('affinity') or {}
    given = resources.held(obj)
    demand = resources.demand(obj, given)
    return PodInfo(
        uid=meta.get('uid', ''),
        namespace=namespace,
        name=meta['name'],
        labels=labels,
        node=spec.get('nodeName') or '',
        priority=int(spec.get('priority') or 0),
        preempts=spec.get('preemptionPolicy') != 'Never',
        nominated=status.get('nominatedNodeName') or '',
        gated=bool(spec.get('schedulingGates')),
        deleting='deletionTimestamp' in meta,
        resizing=bool(given),
        scheduler=spec.get('schedulerName') or DEFAULT_SCHEDULER,
        started=status.get('startTime') or NOT_STARTED,
        requests=demand.requests,
        scoring_cpu=demand.scoring_cpu,
        scoring_memory=demand.scoring_memory,
        ports=tuple(_host_ports(spec)),
        tolerations=parse_tolerations(spec.get('tolerations')),
        node_rules=parse_node_rules(spec.get('nodeSelector'), affinity.get('nodeAffinity')),
        terms=parse_pod_terms(affinity, namespace, labels),
        spread=tuple(parse_spread(s, namespace, labels) for s in spec.get('topologySpreadConstraints') or ()),
        claims=tuple(claims_by_origin(obj)),
        wants_devices=demand.extended or 'resourceClaims' in spec,
        owner=_owner(meta),
        obj=obj,
    )


def _host_ports(spec: Obj) -> Iterable[HostPort]:
    for container in long_running(spec):
        for port in container.get('ports') or ():
            number = port.get('hostPort') or (port.get('containerPort') if spec.get('hostNetwork') else 0)
            if number:
                ip = port.get('hostIP') or ''
                yield HostPort('' if ip in ('0.0.0.0', '::') else ip, port.get('protocol') or 'TCP', int(number))  # noqa: S104


def _owner(meta: Obj) -> tuple[str, str]:
    for owner in meta.get('ownerReferences') or ():
        if owner.get('controller'):
            return owner['kind'], owner['name']
    return '', ''
