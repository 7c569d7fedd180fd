"""The `pluginConfig` of a profile: one model for each plugin that has arguments.

Source: pkg/scheduler/apis/config/v1/defaults.go, validation/validation_pluginargs.go.
"""

import math
from collections import Counter
from collections.abc import Iterable
from itertools import pairwise
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, model_validator
from pydantic.alias_generators import to_camel

from kcontrol.scheduler.devices import LOOKS_MAX
from kcontrol.scheduler.framework import Plugin
from kcontrol.scheduler.plugins import (
    DEFAULT_PROFILE,
    allocation,
    devices,
    nodeaffinity,
    podaffinity,
    resources,
    spread,
    volumes,
)
from kcontrol.scheduler.terms import parse_node_rules, parse_spread
from kcore.meta import selectors
from kcore.meta.times import duration_ns

ApiVersion = Literal['kubescheduler.config.k8s.io/v1']
Percent = Annotated[int, Field(ge=0, le=100)]
FILTER_TIMEOUT_S = 10.0
"""Upstream's default timeout of the device filter. Here it corresponds to a search of `LOOKS_MAX` steps."""


class Section(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra='forbid', frozen=True, strict=True)

    @model_validator(mode='before')
    @classmethod
    def _null_is_absent(cls, given: object) -> object:
        if not isinstance(given, dict):
            raise ValueError('must be a mapping')
        return {key: value for key, value in given.items() if value is not None}


def check_unique(what: str, names: Iterable[str]) -> None:
    for name, count in Counter(names).items():
        if count > 1:
            raise ValueError(f'{what} "{name}" appears {count} times')


def _label_key(key: str) -> str:
    selectors.from_label_selector({'matchLabels': {key: ''}})
    return key


LabelKey = Annotated[str, AfterValidator(_label_key)]


class Args(Section):
    api_version: ApiVersion | None = None
    kind: str = ''

    @model_validator(mode='after')
    def _own_kind(self) -> Self:
        if self.kind not in ('', type(self).__name__):
            raise ValueError(f'kind must be {type(self).__name__}')
        return self


class Resource(Section):
    name: LabelKey
    weight: Percent = 1


def _weights(listed: list[Resource]) -> allocation.Weights:
    return {one.name: one.weight or 1 for one in listed} or allocation.CPU_AND_MEMORY


class Point(Section):
    utilization: Percent = 0
    score: int = Field(0, ge=0, le=10)


def _increasing(shape: list[Point]) -> list[Point]:
    if any(a.utilization >= b.utilization for a, b in pairwise(shape)):
        raise ValueError('the utilization must increase from each point of the shape to the next')
    return shape


Shape = Annotated[list[Point], AfterValidator(_increasing)]


class Ratio(Section):
    shape: Shape = Field(min_length=1)


class Strategy(Section):
    type: Literal['LeastAllocated', 'MostAllocated', 'RequestedToCapacityRatio'] = 'LeastAllocated'
    resources: list[Resource] = []
    requested_to_capacity_ratio: Ratio | None = None

    @model_validator(mode='after')
    def _consistent(self) -> Self:
        check_unique('resource', (one.name for one in self.resources))
        if (self.type == 'RequestedToCapacityRatio') != (self.requested_to_capacity_ratio is not None):
            raise ValueError('type RequestedToCapacityRatio and the field requestedToCapacityRatio require each other')
        return self

    def scorer(self) -> allocation.LoadScorer:
        weights = _weights(self.resources)
        ratio = self.requested_to_capacity_ratio
        if ratio:
            return allocation.capacity_ratio(weights, [(point.utilization, point.score) for point in ratio.shape])
        return (
            allocation.most_allocated(weights) if self.type == 'MostAllocated' else allocation.least_allocated(weights)
        )


class NodeResourcesFitArgs(Args):
    ignored_resources: list[LabelKey] = []
    ignored_resource_groups: list[Annotated[str, Field(pattern='^[^/]+$')]] = []
    scoring_strategy: Strategy = Strategy()

    def plugin(self) -> Plugin:
        extended = (name for name in self.ignored_resources if '/' in name)
        return resources.plugin(self.scoring_strategy.scorer(), frozenset((*extended, *self.ignored_resource_groups)))


class NodeResourcesBalancedAllocationArgs(Args):
    resources: list[Resource] = []

    @model_validator(mode='after')
    def _unweighted(self) -> Self:
        check_unique('resource', (one.name for one in self.resources))
        if any(one.weight > 1 for one in self.resources):
            raise ValueError('the weight of each resource must be 1')
        return self

    def plugin(self) -> Plugin:
        return allocation.balanced(tuple(_weights(self.resources)))


class Expression(Section):
    key: LabelKey
    operator: Literal['In', 'NotIn', 'Exists', 'DoesNotExist', 'Gt', 'Lt']
    values: list[str] = []

    @model_validator(mode='after')
    def _operands(self) -> Self:
        if self.operator in ('Gt', 'Lt'):
            if len(self.values) != 1 or not self.values[0].removeprefix('-').isdecimal():
                raise ValueError(f'{self.operator} needs one integer value')
        elif bool(self.values) != (self.operator in ('In', 'NotIn')):
            raise ValueError(f'{self.operator} {"takes no" if self.values else "needs"} values')
        return self


class NameExpression(Section):
    key: Literal['metadata.name']
    operator: Literal['In', 'NotIn']
    values: list[str] = Field(min_length=1, max_length=1)


class Term(Section):
    match_expressions: list[Expression] = []
    match_fields: list[NameExpression] = []


class Alternatives(Section):
    node_selector_terms: list[Term] = Field(min_length=1)


class Preference(Section):
    weight: Percent
    preference: Term


class Affinity(Section):
    required: Alternatives | None = Field(default=None, alias='requiredDuringSchedulingIgnoredDuringExecution')
    preferred: list[Preference] = Field(default=[], alias='preferredDuringSchedulingIgnoredDuringExecution')


class NodeAffinityArgs(Args):
    added_affinity: Affinity = Affinity()

    def plugin(self) -> Plugin:
        return nodeaffinity.plugin(parse_node_rules(None, self.added_affinity.model_dump(by_alias=True)))


class Constraint(Section):
    max_skew: int = Field(gt=0, lt=2**31)
    topology_key: LabelKey
    when_unsatisfiable: Literal['DoNotSchedule', 'ScheduleAnyway']
    min_domains: int = Field(1, gt=0)
    node_affinity_policy: Literal['Honor', 'Ignore'] = 'Honor'
    node_taints_policy: Literal['Honor', 'Ignore'] = 'Ignore'


class PodTopologySpreadArgs(Args):
    default_constraints: list[Constraint] = []
    defaulting_type: Literal['System', 'List'] = 'System'

    @model_validator(mode='after')
    def _consistent(self) -> Self:
        check_unique('constraint', (f'{c.topology_key}, {c.when_unsatisfiable}' for c in self.default_constraints))
        if self.default_constraints and self.defaulting_type == 'System':
            raise ValueError('defaultConstraints need defaultingType: List')
        return self

    def plugin(self) -> Plugin:
        if self.defaulting_type == 'System':
            return spread.plugin()
        return spread.plugin([parse_spread(one.model_dump(by_alias=True), '', {}) for one in self.default_constraints])


class InterPodAffinityArgs(Args):
    hard_pod_affinity_weight: Percent = 1
    ignore_preferred_terms_of_existing_pods: bool = False

    def plugin(self) -> Plugin:
        return podaffinity.plugin(
            self.hard_pod_affinity_weight, needs_own_preference=self.ignore_preferred_terms_of_existing_pods
        )


class DefaultPreemptionArgs(Args):
    min_candidate_nodes_percentage: Percent = DEFAULT_PROFILE.candidates_percent
    min_candidate_nodes_absolute: int = Field(default=DEFAULT_PROFILE.candidates_min, ge=0)

    @model_validator(mode='after')
    def _some(self) -> Self:
        if not self.min_candidate_nodes_percentage and not self.min_candidate_nodes_absolute:
            raise ValueError('minCandidateNodesPercentage and minCandidateNodesAbsolute cannot both be 0')
        return self


class VolumeBindingArgs(Args):
    bind_timeout_seconds: int = Field(default=int(DEFAULT_PROFILE.volumes_s), ge=0, lt=2**31)
    shape: Shape = []

    def plugin(self) -> Plugin:
        return volumes.plugin([(point.utilization, point.score) for point in self.shape] or volumes.MOST_FREE)


def _seconds(given: object) -> float:
    if not isinstance(given, str):
        raise ValueError('must be a duration such as "10s"')
    return duration_ns(given) / 1e9


class DynamicResourcesArgs(Args):
    filter_timeout: Annotated[float, BeforeValidator(_seconds)] = Field(default=FILTER_TIMEOUT_S, ge=0)
    binding_timeout: Annotated[float, BeforeValidator(_seconds)] = Field(default=DEFAULT_PROFILE.devices_s, ge=1)

    def plugin(self) -> Plugin:
        return devices.plugin(LOOKS_MAX * self.filter_timeout / FILTER_TIMEOUT_S or math.inf)


class PluginConfig(Section):
    """The arguments by the name of their plugin."""

    fit: NodeResourcesFitArgs = Field(default=NodeResourcesFitArgs(), alias='NodeResourcesFit')
    balance: NodeResourcesBalancedAllocationArgs = Field(
        default=NodeResourcesBalancedAllocationArgs(), alias='NodeResourcesBalancedAllocation'
    )
    nodes: NodeAffinityArgs = Field(default=NodeAffinityArgs(), alias='NodeAffinity')
    spread: PodTopologySpreadArgs = Field(default=PodTopologySpreadArgs(), alias='PodTopologySpread')
    pods: InterPodAffinityArgs = Field(default=InterPodAffinityArgs(), alias='InterPodAffinity')
    preemption: DefaultPreemptionArgs = Field(default=DefaultPreemptionArgs(), alias='DefaultPreemption')
    volumes: VolumeBindingArgs = Field(default=VolumeBindingArgs(), alias='VolumeBinding')
    devices: DynamicResourcesArgs = Field(default=DynamicResourcesArgs(), alias='DynamicResources')

    def plugins(self) -> list[Plugin]:
        made = self.fit, self.balance, self.nodes, self.spread, self.pods, self.volumes, self.devices
        return [args.plugin() for args in made]
