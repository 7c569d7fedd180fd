"""Draws a history: a definition, the requests of several managers, and the operator's changes between them."""

import copy
import json
from dataclasses import dataclass, replace

from kcore.meta.objects import Obj
from tests.twin.cases._definitions import INT, STR
from tests.twin.chains.custom.definition import CRASHES, STATUS, VERSIONS, Definition
from tests.twin.chains.custom.schemas import WORDS, draw_schema, draw_value, revised
from tests.twin.chains.dice import Dice

APPLIERS = ('helm', 'operator', 'flux')
NAMES = ('storage', 'ports', 'config', 'backup', 'users', 'tls')


@dataclass(frozen=True, slots=True)
class Use:
    """A step that reads or writes the custom resource."""

    verb: str
    """`get`, `list`, `create`, `delete`, `update`, `replace`, `apply`, `force`, `merge` or `json`.

    An update reads the object and merges the body into it. A replace takes only the `resourceVersion` from it.
    """
    version: str
    manager: str = ''
    body: Obj | list[Obj] | None = None
    subresource: str = ''

    def __str__(self) -> str:
        body = '' if self.body is None else json.dumps(self.body)
        return ' '.join(filter(None, (self.manager, self.verb, self.version, self.subresource, body)))


@dataclass(frozen=True, slots=True)
class Define:
    """A step that creates or changes the definition."""

    what: str
    definition: Definition

    def __str__(self) -> str:
        return f'define: {self.what}\n{json.dumps(vars(self.definition))}'


@dataclass(frozen=True, slots=True)
class Behave:
    """A step that changes the webhook's program, and leaves the definition as it is."""

    behaviour: str

    def __str__(self) -> str:
        return f'webhook: {self.behaviour}'


Step = Use | Define | Behave


def history_of(seed: int) -> list[Step]:
    return _HistoryDraw(Dice(seed)).steps


def _first_definition(dice: Dice) -> Definition:
    """A definition with both versions."""
    has_webhook = dice.chance(0.65)
    old = {'size': INT, 'image': STR} | {name: draw_schema(dice) for name in dice.some(NAMES, 2, 4)}
    renames = {}
    if has_webhook:
        renames = {'size': 'replicas'} | {name: f'{name}Spec' for name in dice.some([*old][2:], 0, 1)}
    new = {renames.get(name, name): schema for name, schema in old.items()}
    if dice.chance(0.35):
        new['added'] = draw_schema(dice)
    if dice.chance(0.15):
        old['dropped'] = draw_schema(dice)
    return Definition(
        {'v1': old, 'v2': new},
        renames,
        has_webhook,
        storage=dice.choice(VERSIONS),
        served=[*VERSIONS],
        required=['image'] if dice.chance(0.3) else [],
        has_status=dice.chance(0.85),
        has_scale=dice.chance(0.6),
        is_typed=dice.chance(0.8),
    )


class _HistoryDraw:
    def __init__(self, dice: Dice) -> None:
        self.steps: list[Step] = []
        self._dice = dice
        self._now = _first_definition(dice)
        self._unreleased: Definition | None = None
        """The definition with both versions, while the operator has only the first."""
        self._manifests: dict[str, tuple[str, Obj]] = {}
        """The version and the spec that each manager has applied last."""
        if dice.chance(0.25):
            self._unreleased = self._now
            first = {'v1': dict(self._now.specs['v1'])}
            self._now = replace(self._now, specs=first, storage='v1', served=['v1'], has_webhook=False)
        self._define('the first release')
        self._behaviour = CRASHES if self._now.required and dice.chance(0.3) else 'correct'
        if self._behaviour == CRASHES:
            self.steps.append(Behave(CRASHES))
        self._create()
        for _ in range(dice.randint(4, 10)):
            (self._change if dice.chance(0.2) else self._use)()
        self.steps += [Use('get', version) for version in self._now.served]

    def _define(self, what: str) -> None:
        self.steps.append(Define(what, copy.deepcopy(self._now)))

    def _version(self) -> str:
        return self._dice.choice(self._now.served)

    def _spec(self, version: str, least: int, most: int) -> Obj:
        schemas = self._now.specs[version]
        return {name: draw_value(self._dice, schemas[name]) for name in self._dice.some([*schemas], least, most)}

    def _whole_spec(self, version: str) -> Obj:
        return (
            {'image': 'a'}
            | self._dice.optional(0.7, **{self._now.name_in(version, 'size'): (1, 2)})
            | self._spec(version, 1, 4)
        )

    def _labels(self) -> Obj:
        if self._dice.chance(0.8):
            return {}
        return {'metadata': {'labels': {self._dice.one('app', 'tier'): self._dice.choice(WORDS)}}}

    # — the users —

    def _create(self) -> None:
        version = self._version()
        spec = self._whole_spec(version)
        if self._dice.chance(0.7):
            self._manifests['helm'] = version, spec
            self.steps.append(Use('apply', version, 'helm', {'spec': spec} | self._labels()))
        else:
            self.steps.append(Use('create', version, 'user', {'spec': spec} | self._labels()))

    def _use(self) -> None:
        uses = {self._apply: 8, self._edit: 4, self._read: 3, self._write_status: 2, self._create_again: 0.2}
        if self._now.has_scale:
            uses[self._scale] = 1.5
        self._dice.choices([*uses], [*uses.values()])[0]()

    def _create_again(self) -> None:
        self.steps.append(Use('delete', self._version()))
        self._create()

    def _read(self) -> None:
        self.steps.append(Use(self._dice.one('get', 'list'), self._version()))

    def _apply(self) -> None:
        """A manager applies its last manifest again: unchanged, edited, or in another version."""
        dice = self._dice
        manager = dice.choices(APPLIERS, (3, 2, 1))[0]
        version, last = self._manifests.get(manager, ('', {}))
        if version not in self._now.served or dice.chance(0.3):
            version = self._version()
        renamed = {self._now.name_in(version, name): value for name, value in last.items()}
        spec = {name: value for name, value in renamed.items() if name in self._now.specs[version]}
        if not spec or dice.chance(0.8):
            spec = {name: value for name, value in spec.items() if name in self._now.required or dice.chance(0.7)}
            spec |= self._spec(version, 0 if spec else 1, 2)
        self._manifests[manager] = version, spec
        verb = dice.mostly('apply', 'force', rate=0.45)
        self.steps.append(Use(verb, version, manager, {'spec': spec} | self._labels()))

    def _edit(self) -> None:
        dice = self._dice
        version = self._version()
        manager = dice.one('user', 'user', 'operator')
        verb = dice.one('merge', 'merge', 'update', 'update', 'json', 'replace')
        spec = self._whole_spec(version) if verb == 'replace' else self._spec(version, 1, 2)
        if verb == 'json':
            operations = [{'op': 'add', 'path': f'/spec/{name}', 'value': value} for name, value in spec.items()]
            if dice.chance(0.25):
                operations[0] = {'op': 'remove', 'path': operations[0]['path']}
            self.steps.append(Use(verb, version, manager, operations))
            return
        if verb == 'merge' and dice.chance(0.25):
            spec[dice.choice([*spec])] = None
        self.steps.append(Use(verb, version, manager, {'spec': spec} | self._labels()))

    def _write_status(self) -> None:
        verb = self._dice.one('force', 'merge', 'update')
        body = {'status': draw_value(self._dice, STATUS)}
        self.steps.append(Use(verb, self._version(), 'operator', body, 'status' if self._now.has_status else ''))

    def _scale(self) -> None:
        verb = self._dice.one('get', 'merge', 'update')
        body = None if verb == 'get' else {'spec': {'replicas': self._dice.randint(0, 4)}}
        self.steps.append(Use(verb, self._version(), 'autoscaler', body, 'scale'))

    # — the operator's releases and faults —

    def _change(self) -> None:
        changes = [self._revise_schema]
        if self._unreleased:
            changes += [self._release] * 4
        elif len(self._now.specs) > 1:
            changes += [self._move_storage, self._toggle_serving, self._retire]
            if self._now.has_webhook:
                changes += [self._break_webhook, self._break_webhook, self._upgrade_webhook]
        self._dice.choice(changes)()

    def _release(self) -> None:
        assert self._unreleased
        self._now = replace(self._unreleased, specs=self._unreleased.specs | self._now.specs)
        self._unreleased = None
        self._define('v2 is added')

    def _revise_schema(self) -> None:
        """Add, remove or change a field in all versions that have it. The manifests lose its former value."""
        dice = self._dice
        definitions = [self._now, *filter(None, [self._unreleased])]
        schemas = self._now.specs[self._now.storage]
        name = dice.choice([*[*schemas][2:], 'later'])
        schema: Obj | None = draw_schema(dice)
        if name in schemas:
            schema = dice.mostly(revised(dice, schemas[name]), None, rate=0.2)
        for definition in definitions:
            for version, spec in definition.specs.items():
                own = definition.name_in(version, name)
                if schema is None:
                    spec.pop(own, None)
                elif own in spec or name == 'later':
                    spec[own] = schema
        for manager, (version, spec) in self._manifests.items():
            own = self._now.name_in(version, name)
            kept = {other: value for other, value in spec.items() if other != own}
            if schema and own in spec:
                kept[own] = draw_value(dice, schema)
            self._manifests[manager] = version, kept
        self._define(f'{name} becomes {json.dumps(schema)}')

    def _move_storage(self) -> None:
        self._now.storage = 'v2' if self._now.storage == 'v1' else 'v1'
        self._define(f'{self._now.storage} is stored')

    def _toggle_serving(self) -> None:
        self._now.served = ['v2'] if 'v1' in self._now.served else [*VERSIONS]
        self._define(f'{" and ".join(self._now.served)} is served')

    def _retire(self) -> None:
        """Remove v1. Most operators first write each object again, so that it is stored as v2."""
        if self._now.storage == 'v1':
            self._move_storage()
        if self._dice.chance(0.85):
            self.steps.append(Use('update', 'v2', 'migrator', {}))
        del self._now.specs['v1']
        self._now.served = ['v2']
        self._now.has_webhook &= self._dice.chance(0.5)
        self._define('v1 is removed')

    def _break_webhook(self) -> None:
        """The webhook fails or has an unknown certificate, for a few requests."""
        fault = self._dice.one('fails', 'responds with 404', 'untrusted')
        if fault == 'untrusted':
            self._now.is_trusted = False
            self._define('the CA is missing')
        else:
            self.steps.append(Behave(fault))
        for _ in range(self._dice.randint(1, 3)):
            self._use()
        if fault == 'untrusted':
            self._now.is_trusted = True
            self._define('the CA is back')
        else:
            self.steps.append(Behave(self._behaviour))

    def _upgrade_webhook(self) -> None:
        self._behaviour = 'correct' if self._behaviour == 'adds a label' else 'adds a label'
        self.steps.append(Behave(self._behaviour))
