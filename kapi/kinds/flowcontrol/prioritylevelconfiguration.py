"""PriorityLevelConfiguration: how much of the server a class of requests may use."""

import math
from datetime import datetime

from kapi.flow.defaults import DEFAULT_PRIORITY_LEVELS
from kapi.kinds.base import ensure_spec, fill_empty, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.flowcontrol.flowschema import EXEMPT, GROUP, FlowControlStrategy
from kapi.kinds.printing import AGE, NONE, text
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, name_of

SHARES = 30
QUEUES = 64
HAND_SIZE = 8
QUEUE_LENGTH = 50
QUEUES_MAX = 10_000_000
HASH_BITS = 60
"""The bits of a flow's hash, which limit how many hands of queues can be told apart."""


class PriorityLevelConfigurationStrategy(FlowControlStrategy):
    defaults = DEFAULT_PRIORITY_LEVELS

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        limited = spec.get('limited')
        if isinstance(limited, dict):
            put_defaults(limited, nominalConcurrencyShares=SHARES, lendablePercent=0)
            queuing = (limited.get('limitResponse') or {}).get('queuing')
            if isinstance(queuing, dict):
                fill_empty(queuing, queues=QUEUES, handSize=HAND_SIZE, queueLengthLimit=QUEUE_LENGTH)
        if isinstance(spec.get('exempt'), dict):
            put_defaults(spec['exempt'], nominalConcurrencyShares=0, lendablePercent=0)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        kind = obj['spec']['type']
        _type(kind, 'Exempt', 'Limited')
        self.check_mandatory(obj, *(['exempt'] if name_of(obj.value) == EXEMPT else []))
        if (name_of(obj.value) == EXEMPT) != (kind.value == 'Exempt'):
            kind.invalid("type must be 'Exempt' if and only if name is 'exempt'")
        for level in spec.present(kind.text.lower()) if kind.value in {'Exempt', 'Limited'} else ():
            level['nominalConcurrencyShares'].at_least(0, 'must be a non-negative integer')
            level['lendablePercent'].between(0, 100)
            level['borrowingLimitPercent'].at_least(0, 'if specified, must be a non-negative integer')
        if kind.value == 'Exempt':
            spec['limited'].forbid('must be nil if the type is not Limited')
        elif kind.value == 'Limited':
            spec['exempt'].forbid('must be nil if the type is Limited')
            if spec['limited'].require('must not be empty when type is Limited'):
                _response(spec['limited']['limitResponse'])


def _type(kind: Field, *supported: str) -> None:
    (kind.choice if kind.gates.is_enabled(ungated.DECLARATIVE_ERRORS) else kind.exactly)(*supported)


def _response(response: Field) -> None:
    kind = response['type']
    queuing = response['queuing']
    _type(kind, 'Queue', 'Reject')
    if kind.value == 'Reject':
        queuing.forbid('must be nil if limited.limitResponse.type is not Limited')
    elif kind.value == 'Queue' and queuing.require('must not be empty if limited.limitResponse.type is Limited'):
        for key in ('queueLengthLimit', 'queues', 'handSize'):
            queuing[key].positive('must be positive')
        queuing['queues'].at_most(QUEUES_MAX, f'must not be greater than {QUEUES_MAX}')
        queues = queuing['queues'].number
        hand = queuing['handSize']
        hand.at_most(max(queues, 0), f'should not be greater than queues ({queues})')
        if 0 < hand.number <= queues and math.ceil(math.log2(queues) * hand.number) > HASH_BITS:
            bits = f'required entropy bits of deckSize {queues} and handSize {hand.number}'
            hand.invalid(f'{bits} should not be greater than {HASH_BITS}')


def _limit(name: str, field: str, description: str) -> PrinterColumn:
    def cell(obj: Obj, _now: datetime) -> int | str:
        found = get_path(obj, f'spec.limited.{field}')
        return NONE if found is None else int(found)

    return PrinterColumn(name, cell, description=description)


KIND = Kind(
    resource=Resource(GROUP, 'v1', 'prioritylevelconfigurations', 'PriorityLevelConfiguration', namespaced=False),
    strategy=PriorityLevelConfigurationStrategy(),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Type', text('spec.type'), description='Exempt or Limited.'),
        _limit('NominalConcurrencyShares', 'nominalConcurrencyShares', 'Its share of the requests in flight.'),
        _limit('Queues', 'limitResponse.queuing.queues', 'Number of queues.'),
        _limit('HandSize', 'limitResponse.queuing.handSize', 'Queues dealt to a flow.'),
        _limit('QueueLengthLimit', 'limitResponse.queuing.queueLengthLimit', 'Requests a queue holds.'),
        AGE,
    ),
)
