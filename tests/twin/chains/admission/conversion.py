"""The custom kinds that a webhook converts, and that webhook with its faults. `spec.size` of v1 is `amount` in v2."""

from collections.abc import Callable

from kcore.meta.objects import Obj
from tests.twin.cases._definitions import INT, STR, fields
from tests.twin.cases._objects import named
from tests.twin.chains.admission.requests import merged
from tests.twin.chains.provider import Reply

GROUP = 'converted.example'
FIELDS = {'v1': 'size', 'v2': 'amount'}
BEHAVIOURS: dict[str, Obj] = {
    'correct': {},
    'adds a label': {'object': {'metadata': {'labels': {'converted': 'yes'}}}},
    'drops the labels': {'object': {'metadata': {'labels': None}}},
    'adds an invalid label': {'object': {'metadata': {'labels': {'a': 'not valid'}}}},
    'adds an invalid annotation': {'object': {'metadata': {'annotations': {'not valid': 'a'}}}},
    'adds a number as an annotation': {'object': {'metadata': {'annotations': {'a': 1}}}},
    'makes the labels a list': {'object': {'metadata': {'labels': ['a']}}},
    'changes other metadata': {'object': {'metadata': {'generation': 9, 'finalizers': ['a/b'], 'managedFields': None}}},
    'changes the name': {'object': {'metadata': {'name': 'other'}}},
    'changes the uid': {'object': {'metadata': {'uid': 'other'}}},
    'changes the kind': {'object': {'kind': 'Other'}},
    'gives another version': {'object': {'apiVersion': f'{GROUP}/v9'}},
    'drops the metadata': {'object': {'metadata': None}},
    'adds an unknown field': {'object': {'spec': {'unknown': 1}}},
    'makes a field null': {'object': {'spec': {'colour': None}}},
    'fails': {'response': {'result': {'status': 'Failure', 'message': 'cannot convert'}}},
    'has no result': {'response': {'result': None}},
    'has text as its result': {'response': {'result': 'Success'}},
    'has text as its code': {'response': {'result': {'status': 'Success', 'code': '200'}}},
    'has another uid': {'response': {'uid': 'other'}},
    'returns no objects': {'response': {'convertedObjects': []}},
    'returns a number': {'response': {'convertedObjects': [1]}},
    'has no response': {'review': {'response': None}},
    'has no type': {'review': {'apiVersion': None, 'kind': None}},
    'responds with 404': {'code': 404},
}
"""What each behaviour merges into the correct objects, response and review."""


def definition(kind: str, client_config: Obj, review_version: str) -> Obj:
    scale = {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas'}
    versions = []
    for name, own in FIELDS.items():
        spec = fields(replicas=INT, colour=STR | {'default': f'of {name}'}, **{own: INT})
        version = {
            'name': name,
            'served': True,
            'storage': name == 'v1',
            'subresources': {'status': {}, 'scale': scale},
        }
        versions.append(version | {'schema': {'openAPIV3Schema': fields(spec=spec, status=fields(replicas=INT))}})
    webhook = {'clientConfig': client_config, 'conversionReviewVersions': [review_version]}
    plural = f'{kind.lower()}s'
    spec = {
        'group': GROUP,
        'scope': 'Namespaced',
        'names': {'kind': kind, 'plural': plural},
        'versions': versions,
        'conversion': {'strategy': 'Webhook', 'webhook': webhook},
    }
    return named('apiextensions.k8s.io/v1', 'CustomResourceDefinition', f'{plural}.{GROUP}', spec=spec)


def converted(obj: Obj, api_version: str) -> Obj:
    found = obj | {'apiVersion': api_version}
    if 'spec' in obj:
        wanted = FIELDS[api_version.partition('/')[2]]
        spec = sorted(obj['spec'].items())  # If both names are there, the order of the JSON must not decide.
        found['spec'] = {wanted if key in FIELDS.values() else key: value for key, value in spec}
    return found


def respond(behaviour: str, review: Obj, convert: Callable[[Obj, str], Obj] = converted) -> Reply:
    changes = BEHAVIOURS[behaviour]
    request = review['request']
    objects = [convert(obj, request['desiredAPIVersion']) for obj in request['objects']]
    response = {
        'uid': request['uid'],
        'result': {'status': 'Success'},
        'convertedObjects': [merged(obj, changes.get('object', {})) for obj in objects],
        **changes.get('response', {}),
    }
    body = {'apiVersion': review['apiVersion'], 'kind': review['kind'], 'response': response}
    return Reply(body | changes.get('review', {}), changes.get('code', 200))
