"""Draws the request of a case, and the object that it finds."""

from dataclasses import dataclass

from kcore.meta.objects import Obj
from tests.lab.rawclient import Request
from tests.twin.chains.admission.case import AdmissionCase
from tests.twin.chains.admission.kinds import Sample, collection_of, creation
from tests.twin.chains.dice import Dice
from tests.twin.session import PATCHES

CHANGES: tuple[Obj, ...] = ({'metadata': {'labels': {'tier': 'db'}}}, {'metadata': {'annotations': {'a': 'b'}}}, {})


@dataclass(frozen=True, slots=True)
class Target:
    """What the rules of a webhook or policy must name to match a request."""

    sample: Sample
    name: str
    operation: str
    subresource: str = ''


def merged(base: Obj, patch: Obj) -> Obj:
    """An object with the fields of another, at every depth."""
    return base | {
        key: merged(base.get(key) or {}, new) if isinstance(new, dict) else new for key, new in patch.items()
    }


class RequestDraw:
    """Each public method adds a request to the case. The body of a PUT is merged into the object when it is sent."""

    def __init__(self, dice: Dice, case: AdmissionCase, sample: Sample, version: str) -> None:
        self._dice = dice
        self._case = case
        self._sample = sample
        self._namespace = case.namespace if sample.is_namespaced else ''
        self._name = 'a' if sample.is_namespaced else f'object-{case.seed}'
        metadata = {'name': self._name} | dice.optional(0.7, labels=[{'tier': 'web'}, {'tier': 'web', 'team': 'a'}])
        metadata |= dice.optional(0.1, finalizers=[['example.com/hold']])
        self._plain = sample.object | {'metadata': metadata}
        self._object = self._plain
        if sample.variants and dice.chance(0.6):
            self._object = merged(self._plain, dice.choice(sample.variants))
        self._type = {'apiVersion': f'{sample.group}/{version}'.lstrip('/'), 'kind': sample.object['kind']}
        self._collection = collection_of(self._type, self._namespace)
        self._query = dice.optional(0.12, dryRun=['All'], fieldManager=['mine'], fieldValidation=['Strict', 'Ignore'])
        case.stored = collection_of(self._object, self._namespace)
        if not sample.is_namespaced:
            case.stored += f'?fieldSelector=metadata.name={self._name}'

    def write(self) -> Target:
        """Any request that passes admission."""
        draws = [self.create] * 5 + [self.update] * 5 + [self.delete] * 2
        draws += [self.act] * 2 if self._sample.actions else []
        draws += [self.connect] if self._sample.connections else []
        return self._dice.choice(draws)()

    def read(self) -> None:
        path = self._existing()
        self._case.request = Request('GET', self._dice.one(path, self._collection))

    def create(self) -> Target:
        body = self._object | self._type
        path = f'{self._collection}/{self._name}'
        if self._dice.chance(0.05):
            self._existing()
        if self._dice.chance(0.15):
            self._case.request = self._patch(path, 'apply', body)
        elif self._sample.plural == 'leases' and self._dice.chance(0.5):  # A PUT can create this kind.
            self._case.request = Request('PUT', path, body, self._query)
        else:
            if self._namespace and self._dice.chance(0.1):
                body = merged(body, {'metadata': {'name': '', 'generateName': 'made-'}})
            self._case.request = Request('POST', self._collection, body, self._query)
        return self._target('CREATE')

    def update(self) -> Target:
        dice = self._dice
        subresource = dice.one('', *self._sample.changes)
        change = dice.choice(self._sample.changes[subresource] if dice.chance(0.7) else CHANGES)
        path = f'{self._existing()}/{subresource}'.rstrip('/')
        how = dice.one('put', 'put', 'merge', 'json', 'apply', 'merge' if self._sample.is_custom else 'strategic')
        if how == 'put' or subresource == 'finalize':
            if dice.chance(0.08):
                change = merged(change, {'metadata': {'resourceVersion': dice.one('', '1')}})
            self._case.request = Request('PUT', path, change, self._query)
        elif how == 'json':
            operation = {'op': 'add', 'path': '/metadata/annotations', 'value': {'patched': 'yes'}}
            self._case.request = self._patch(path, how, [operation])
        elif how == 'apply':
            head = {'apiVersion': 'autoscaling/v1', 'kind': 'Scale'} if subresource == 'scale' else self._type
            self._case.request = self._patch(path, how, merged(head | {'metadata': {'name': self._name}}, change))
        else:
            self._case.request = self._patch(path, how, change)
        return self._target('UPDATE', subresource)

    def delete(self) -> Target:
        dice = self._dice
        path = self._existing()
        if dice.chance(0.05):
            path += '-missing'
        elif self._namespace and self._sample.plural != 'serviceaccounts' and dice.chance(0.25):
            path = self._collection
        policies = ['Foreground', 'Orphan', 'Background']
        options = dice.optional(0.2, gracePeriodSeconds=[0, 5], propagationPolicy=policies, dryRun=[['All']])
        self._case.request = Request('DELETE', path, options or None)
        return self._target('DELETE')

    def act(self) -> Target:
        subresource, body = self._dice.one(*self._sample.actions.items())
        body = body | {'metadata': {} if subresource == 'token' else {'name': self._name}}
        self._case.request = Request('POST', f'{self._existing()}/{subresource}', body, self._query)
        return self._target('CREATE', subresource)

    def connect(self) -> Target:
        self._object = self._plain  # It has no node, so an admitted request ends at the API server.
        connection = self._dice.choice(self._sample.connections)
        self._case.request = Request(self._dice.one('GET', 'POST'), f'{self._existing()}/{connection}')
        return self._target('CONNECT', connection.partition('?')[0])

    def _existing(self) -> str:
        """Let the setup create the object, and return its path."""
        self._case.setup.append(creation(self._object, self._namespace))
        return f'{self._collection}/{self._name}'

    def _patch(self, path: str, how: str, body: object) -> Request:
        query = {'fieldManager': 'applier', 'force': 'true'} if how == 'apply' else {}
        return Request('PATCH', path, body, query | self._query, {'Content-Type': PATCHES[how]})

    def _target(self, operation: str, subresource: str = '') -> Target:
        return Target(self._sample, self._name, operation, subresource)
