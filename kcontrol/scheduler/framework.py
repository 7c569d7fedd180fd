"""What a plugin is, and how plugins form profiles.

A plugin is a record of pure functions. Each looks at the pod once and answers for all nodes together, or with None
if it does not apply to the pod. Source: KEP-624 (scheduling framework), KEP-4247 (queueing hints).
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from types import MappingProxyType
from typing import Any, NamedTuple

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.table import Load

MAX_SCORE = 100


class ClusterEvent(StrEnum):
    """A kind of change that can make an unschedulable pod schedulable. The value names the subject of its events."""

    NODE_ADD = 'the new node'
    NODE_DELETE = 'the deleted node'
    NODE_ALLOCATABLE = 'the node with new capacity'
    NODE_LABELS = 'the node with new labels'
    NODE_TAINTS = 'the node with new taints, or cordoned or uncordoned'
    NODE_FEATURES = 'the node with other declared features'
    POD_ADD = 'the placed pod, or its new version'
    POD_DELETE = 'the pod that left its node or lost its nomination, or its old version'
    NAMESPACE = 'the name of the namespace with new labels'
    WORKLOAD = 'the namespace in which the selector of a service or controller changed'
    CLAIM = 'the key of the changed claim'
    STORAGE = 'none: a volume, class, driver, capacity or attachment changed'
    DEVICE_CLAIM = 'the changed ResourceClaim'
    DEVICE_CLASS = 'none: a DeviceClass changed, or all classes have become known'
    DEVICES = 'none: devices were published, changed or freed'


Hint = Callable[[PodInfo, Any, Cache], bool]
"""A queueing hint: whether a changed object may end the plugin's rejection of a pod. The cache includes the change."""


def always(_pod: PodInfo, _subject: object, _cache: Cache) -> bool:
    return True


class Rejection(NamedTuple):
    """Why a node does not fit."""

    reasons: tuple[str, ...]
    """The reasons as Events show them, where they are counted over nodes."""
    helpless: bool = False
    """Whether the rejection would stand even if pods were removed from the node."""
    detail: str = ''
    """What the verdicts for `kctl why` say instead of the reasons."""
    error: bool = False
    """Whether the reason is an error, which ends the attempt even if other nodes fit."""
    transient: bool = False
    """Whether the node may pass at the next attempt, although nothing has changed."""


Rejections = Mapping[Rejection, NodeSet]
"""The rejected nodes, by rejection. For a node in several sets, the first counts."""
Scores = Mapping[int, NodeSet]
"""Nodes by score, from 0 to MAX_SCORE. A node that is left out has 0."""


class Filter(NamedTuple):
    """One plugin's verdict on all nodes for one pod."""

    rejected: Rejections = MappingProxyType({})
    check: Callable[[NodeInfo], Rejection | None] | None = None
    """A function that runs the filter on one node.

    It is required if the result depends on the node's pods, because preemption passes copies of nodes with other pods.
    """
    undecided: NodeSet = 0
    """The nodes whose verdict only `check` can give. The search checks no more of them than it needs."""
    foremost: Rejections = MappingProxyType({})
    """The part of `rejected` that messages report in preference to the reasons of earlier plugins."""


@dataclass(frozen=True, slots=True)
class Plugin:
    """One rule of scheduling."""

    name: str
    filter: Callable[[PodInfo, Cache], Filter | str | None] | None = None
    """Filters the nodes for a pod. If it returns a text, that is an obstacle which does not depend on the node."""
    score: Callable[[PodInfo, Cache, NodeSet], Scores | None] | None = None
    """Scores the nodes for a pod. If it returns None, all nodes score alike."""
    score_loads: Callable[[PodInfo, Sequence[Load]], list[int] | None] | None = None
    """Replaces `score` for a plugin whose score depends only on a node's resources."""
    weight: int = 1
    hints: Mapping[ClusterEvent, Hint] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Profile:
    """How the pods of one `schedulerName` are scheduled."""

    filters: Mapping[str, Plugin]
    scorers: Sequence[Plugin]
    sample_percent: int = 0
    """percentageOfNodesToScore; 0 adapts it to the size of the cluster."""
    preempts: bool = True
    candidates_min: int = 100
    candidates_percent: int = 10
    """Preemption compares this share of the nodes on which it may help, and at least `candidates_min`."""
    volumes_s: float = 600.0
    """How long the claims of a placed pod may take to be bound."""
    deallocates: bool = True
    devices_s: float = 600.0
    """How long the binding conditions of a placed pod's devices may take to be met."""


class Policy(NamedTuple):
    """All settings of a scheduler."""

    profiles: Mapping[str, Profile]
    backoff_s: tuple[float, float] = (1.0, 10.0)
    """The first and the longest pause between attempts for a pod."""
