"""Generated pairs of manifests: what a user applies first, and the edited file that is applied next.

Between the two, a third writer patches half of the objects.
"""

import random
from collections.abc import Callable, Sequence
from typing import Any

from kcore.meta.objects import Obj


class Choices:
    """Random choices that are made twice. The second time most of them are repeated, as in an edited file."""

    def __init__(self, seed: str, edit_share: float, editor: str = '') -> None:
        self._seed = seed
        self._editor = editor
        self._edit_share = edit_share

    def unedited(self) -> Choices:
        return Choices(self._seed, 0)

    def at(self, place: str) -> random.Random:
        is_edited = random.Random(f'{self._seed} edit{self._editor} {place}').random() < self._edit_share
        return random.Random(f'{self._seed} {is_edited} {self._editor if is_edited else ""} {place}')

    def one(self, place: str, *values: Any) -> Any:
        return self.at(place).choice(values)

    def some(self, place: str, values: Sequence[Any], least: int = 0) -> list[Any]:
        rng = self.at(place)
        return rng.sample(values, rng.randint(least, len(values)))

    def fields(self, place: str, **values: Any) -> Obj:
        """An object in which each of the fields may be missing or null."""
        states = {key: self.one(f'{place}.{key}?', *'ssssmmn') for key in values}
        return {key: values[key] if state == 's' else None for key, state in states.items() if state != 'm'}

    def labels(self, place: str) -> Obj:
        return {key: self.one(f'{place}.{key}', 'x', 'y') for key in self.some(place, 'abc')}


def _variables(c: Choices, place: str) -> list[Obj]:
    source = {'valueFrom': {'fieldRef': {'fieldPath': 'metadata.name'}}}
    names = c.some(place, 'ABC')
    if c.unedited().one(f'{place}.repeats', *[False] * 7, True):
        repeating = [('A', c.one(f'{place}.first', '1', '3')), ('B', '$(A)'), ('A', c.one(f'{place}.last', '2', '4'))]
        return [{'name': name, 'value': value} for name, value in c.some(f'{place}.kept', repeating, 2)]
    return [{'name': name, **c.one(f'{place}.{name}', {'value': '1'}, {'value': '2'}, {}, source)} for name in names]


def _container(c: Choices, name: str) -> Obj:
    ports = [
        {'containerPort': port, **c.fields(f'{name}.{port}', name=f'p{port}')}
        for port in c.some(f'{name}.ports', (80, 81, 82))
    ]
    optional = c.fields(
        name,
        args=c.some(f'{name}.args', 'abc'),
        ports=ports,
        resources={'limits': c.fields(f'{name}.limits', cpu=c.one(f'{name}.cpu', 1, '1000m', 0.5), memory='1Gi')},
        securityContext=c.fields(f'{name}.security', runAsUser=c.one(f'{name}.user', 0, 1), privileged=False),
    )
    return {
        'name': name,
        'image': c.one(f'{name}.image', 'a:1', 'a:2'),
        'env': _variables(c, f'{name}.env'),
        **optional,
    }


def _deployment(c: Choices) -> Obj:
    sources = ({'emptyDir': {}}, {'configMap': {'name': 'c'}}, {'emptyDir': {'medium': 'Memory'}}, {})
    pod = c.fields(
        'pod',
        volumes=[{'name': name, **c.one(f'volume.{name}', *sources)} for name in c.some('volumes', 'uvw')],
        tolerations=[{'key': key, 'operator': 'Exists'} for key in c.some('tolerations', 'abc')],
        nodeSelector=c.labels('nodeSelector'),
    )
    pod['containers'] = [_container(c, name) for name in c.some('containers', ('one', 'two', 'three'), 1)]
    strategies = ({'type': 'Recreate'}, {'type': 'RollingUpdate'}, {'rollingUpdate': {'maxSurge': 2}}, {})
    spec = c.fields('spec', replicas=c.one('replicas', 0, 1, 2), strategy=c.one('strategy', *strategies))
    spec['selector'] = {'matchLabels': {'app': 'web'}}
    spec['template'] = {'metadata': {'labels': {'app': 'web', **c.labels('template')}}, 'spec': pod}
    return {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'spec': spec}


def _service(c: Choices) -> Obj:
    ports = [
        {'name': f'p{port}', 'port': port, **c.fields(f'port.{port}', targetPort=c.one(f'target.{port}', 8, 'web'))}
        for port in c.some('ports', (80, 81, 82), 1)
    ]
    if c.unedited().one('dns', False, True):
        protocols = c.some('protocols', ('UDP', 'TCP'), 1)
        ports += [{'name': protocol.lower(), 'port': 53, 'protocol': protocol} for protocol in protocols]
    spec = {'clusterIP': 'None', 'ports': ports, **c.fields('spec', selector=c.labels('selector'))}
    return {'apiVersion': 'v1', 'kind': 'Service', 'spec': spec}


def _budget(c: Choices) -> Obj:
    expressions = [{'key': key, 'operator': 'Exists'} for key in c.some('expressions', 'ab')]
    selector = c.fields('selector', matchLabels=c.labels('matchLabels'), matchExpressions=expressions)
    spec = {'selector': selector, c.one('bound', 'minAvailable', 'maxUnavailable'): c.one('count', 1, '50%')}
    return {'apiVersion': 'policy/v1', 'kind': 'PodDisruptionBudget', 'spec': spec}


def _value(c: Choices, place: str, depth: int) -> Any:
    shape = c.one(f'{place} shape', 'scalar', 'scalar', 'object', 'list') if depth else 'scalar'
    if shape == 'object':
        return {key: _value(c, f'{place}.{key}', depth - 1) for key in c.some(f'{place} keys', 'abc')}
    if shape == 'list':
        return [_value(c, f'{place}[{key}]', depth - 1) for key in c.some(f'{place} items', 'ab')]
    return c.one(place, 0, 1, False, True, 1.5, '', '0', None)


def _widget(c: Choices) -> Obj:
    return {'apiVersion': 'example.com/v1', 'kind': 'Widget', 'spec': {key: _value(c, key, 3) for key in 'xyz'}}


KINDS: tuple[Callable[[Choices], Obj], ...] = (_deployment, _deployment, _service, _budget, _widget)


def _manifest(seed: int, edit_share: float, editor: str = '') -> Obj:
    c = Choices(str(seed), edit_share, editor)
    finalizers = [f'example.com/{name}' for name in c.some('finalizers', 'abc')]
    optional = c.fields('metadata', labels=c.labels('labels'), annotations=c.labels('notes'), finalizers=finalizers)
    return KINDS[seed % len(KINDS)](c) | {'metadata': {'name': f'o{seed}', **optional}}


def pair(seed: int) -> tuple[Obj, Obj]:
    return _manifest(seed, 0), _manifest(seed, random.Random(seed).choice((0, 0.1, 0.3, 0.6)))


def patch_between(seed: int) -> Obj | None:
    """What a third writer sends between the two manifests: its own edit of the first one, as a patch."""
    edit_share = random.Random(f'{seed} third').choice((0, 0, 0.2, 0.6))
    return _manifest(seed, edit_share, 'third') if edit_share else None
