"""Draws admission webhooks, and plays them."""

import base64
import copy
import json
from collections.abc import Iterator
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.chains.admission import matching
from tests.twin.chains.admission.case import Hook
from tests.twin.chains.admission.requests import Target
from tests.twin.chains.dice import Dice
from tests.twin.chains.provider import Reply

EDITS = (
    ('/metadata/labels/edited', 'yes'),
    ('/metadata/labels/tier', 'db'),
    ('/metadata/labels/tier', None),
    ('/metadata/annotations/edited', 'yes'),
    ('/metadata/finalizers/-', 'example.com/webhook'),
    ('/spec/unknown', 'field'),
)
WRONG_EDITS = (
    ('/kind', 'Other'),
    ('/kind', None),
    ('/apiVersion', 'other/v9'),
    ('/metadata/name', 'renamed'),
    ('/metadata/namespace', 'kube-public'),
    ('/metadata/namespace', None),
    ('/metadata/uid', 'another'),
    ('/metadata/generation', 9),
    ('/metadata/creationTimestamp', '2020-01-01T00:00:00Z'),
    ('/metadata/deletionTimestamp', '2020-01-01T00:00:00Z'),
    ('/metadata/managedFields', None),
    ('/metadata/managedFields', [{'manager': 'broken'}]),
    ('/metadata/labels/not a key', 'x'),
    ('/metadata/labels', 'text'),
    ('/metadata/unknown', 1),
)
DENIALS: tuple[Obj, ...] = (
    {},
    {'message': 'not today'},
    {'code': 403, 'message': 'not you', 'reason': 'Forbidden'},
    {'code': 200, 'reason': 'only a reason', 'status': 'Success'},
    {'code': 422, 'message': 'bad', 'details': {'name': 'a', 'causes': [{'field': 'spec', 'message': 'no'}]}},
    {'code': 500, 'message': 'broken', 'unknown': 1},
)
WARNINGS = (['careful'], ['twice', 'twice', ''], ['two\nlines', 'a "quote" and a \\'], ['größer'])
ANNOTATIONS = ({'seen': 'yes'}, {'not a/key!': 'x', 'fine': ''})


def _patch(operations: object) -> Obj:
    return {'patchType': 'JSONPatch', 'patch': base64.b64encode(json.dumps(operations).encode()).decode()}


WRONG_RESPONSES: tuple[Obj, ...] = (
    {'allowed': 'false'},
    {'allowed': 1},
    {'allowed': None},
    {'allowed': None, 'Allowed': True},
    {'uid': 'another'},
    {'uid': None},
    {'status': 'no'},
    {'status': {'code': '403'}},
    {'warnings': 'text'},
    {'warnings': [1]},
    {'auditAnnotations': {'a': 1}},
    {'patchType': 'JSONPatch'},
    {'patchType': 'JSONPatch', 'patch': 'not base64'},
    _patch([]),
    _patch([]) | {'patchType': None},
    _patch([{'op': 'add', 'path': '/metadata/labels', 'value': {}}]) | {'patchType': 'MergePatch'},
    _patch({'metadata': {}}),
    _patch(None),
    _patch([{'op': 'remove', 'path': '/missing'}]),
    _patch([{'op': 'add', 'path': '/status/message', 'value': 'x'}]),
    _patch([{'op': 'replace', 'path': '/metadata/annotations', 'value': {'a': 'c'}}]),
    _patch([{'op': 'test', 'path': '/kind', 'value': 'Other'}]),
    _patch([{'op': 'jump', 'path': '/kind'}]),
)
WRONG_REPLIES: tuple[Obj, ...] = (
    {'review': {'response': None}},
    {'review': {'response': []}},
    {'review': {'apiVersion': None, 'kind': None}},
    {'review': {'apiVersion': 'admission.k8s.io/v1beta1'}},
    {'review': {'kind': 'Other'}},
    {'text': ''},
    {'text': '{"response":'},
    {'code': 201},
    {'code': 404},
    {'code': 500, 'text': 'panic', 'media': 'text/plain'},
    {'media': 'text/plain; charset=utf-8'},
    {'media': 'text/html'},
)


def draw(dice: Dice, target: Target) -> Iterator[Hook]:
    """The webhooks of a case."""
    for number in range(dice.one(0, 1, 1, 1, 2, 2, 3)):
        settings = _settings(dice, target, f'm{number}') | matching.conditions(dice)
        settings |= dice.optional(0.4, reinvocationPolicy=['IfNeeded'])
        edits = dice.some(target.sample.edits if dice.chance(0.6) else EDITS, 1, 2)
        if dice.chance(0.1):
            # Another name at the cluster's scope could collide with that of another case.
            edits = dice.some(
                [edit for edit in WRONG_EDITS if target.sample.is_namespaced or 'renamed' not in edit], 1, 1
            )
        behaviour = _trouble(dice) if dice.chance(0.13) else {'edits': edits, 'response': _remarks(dice)}
        yield Hook(True, dice.one('first', 'first', 'second'), settings, behaviour)
    for number in range(dice.one(0, 1, 1, 1, 2)):
        settings = _settings(dice, target, f'v{number}') | matching.conditions(dice)
        # They are called at once, and the quickest refusal wins. So only one of them may refuse.
        behaviour = _trouble(dice) if number == 0 and dice.chance(0.25) else {'response': _remarks(dice)}
        yield Hook(False, 'first', settings, behaviour)


def _settings(dice: Dice, target: Target, name: str) -> Obj:
    return {
        'name': f'{name}.twin.example',
        'rules': [matching.rule(dice, target)],
        'sideEffects': dice.one('None', 'NoneOnDryRun'),
        'admissionReviewVersions': ['v1'] if dice.chance(0.85) else ['v9', 'v1beta1', 'v1'],
        **matching.selectors(dice),
    }


def _remarks(dice: Dice) -> Obj:
    return dice.optional(0.12, warnings=WARNINGS, auditAnnotations=ANNOTATIONS)


def _trouble(dice: Dice) -> Obj:
    denial = {'response': {'allowed': False, **dice.optional(0.9, status=DENIALS), **_remarks(dice)}}
    return dice.choice([denial, {'response': dice.choice(WRONG_RESPONSES)}, dice.choice(WRONG_REPLIES)])


def respond(behaviour: Obj, review: Obj) -> Reply:
    """A webhook's reply. Without a behaviour, it allows the request.

    `edits` become a patch. `response` and `review` replace fields of these objects. `text`, `code` and `media` replace
    the body, the status code and the content type.
    """
    request = review['request']
    response = {'uid': request['uid'], 'allowed': True}
    edited = copy.deepcopy(request.get('object'))
    operations = [found for path, value in behaviour.get('edits', ()) if (found := _edit(edited, path, value))]
    if operations:
        response |= _patch(operations)
    response |= behaviour.get('response', {})
    body = {'apiVersion': review['apiVersion'], 'kind': review['kind'], 'response': response}
    text = behaviour.get('text', json.dumps(body | behaviour.get('review', {})))
    headers = {'Content-Type': behaviour.get('media', 'application/json')}
    return Reply(text.encode(), behaviour.get('code', 200), headers)


def _edit(obj: Any, pointer: str, value: Any) -> Obj | None:
    """Edit an object, and return the JSON patch's operation for it. Missing parents are made, and nothing twice."""
    steps = pointer.split('/')[1:]
    for depth, step in enumerate(steps, 1):
        key = step.replace('~1', '/')
        if isinstance(obj, list) and step == '-':
            if _identity(value) in map(_identity, obj):
                return None
            obj.append(value)
            return {'op': 'add', 'path': pointer, 'value': value}
        if isinstance(obj, list) and obj:
            obj = obj[int(step)]
        elif not isinstance(obj, dict):
            return None
        elif depth < len(steps) and obj.get(key) is not None:
            obj = obj[key]
        elif value is None:
            return None if obj.pop(key, None) is None else {'op': 'remove', 'path': pointer}
        else:
            for below in reversed(steps[depth:]):
                value = [value] if below in ('-', '0') else {below.replace('~1', '/'): value}
            obj[key] = copy.deepcopy(value)
            return {'op': 'add', 'path': '/' + '/'.join(steps[:depth]), 'value': value}
    return None


def _identity(item: Any) -> Any:
    return item.get('name') if isinstance(item, dict) else item
