"""An expression that an earlier release evaluated lets in nothing that it refused, and never locks the owner out."""

import pytest

from kapi.leniency import LenientCase
from kapi.storage.codec import encode
from kapi.storage.urls import open_storage
from kcore.features.choice import BROKEN_PATH
from tests.support import devices
from tests.support.kapi.admission.webhooks import CORE, GROUP, configuration, install
from tests.support.kapi.cached import store
from tests.support.kapi.crd.fixtures import CRDS, custom, definition  # noqa: F401
from tests.support.kapi.crd.schemas import RULES
from tests.support.kapi.withdrawn import CONTAINS, EVERYTHING, condition, enforce, mutation, policy, validation

MAPS = f'{CORE}/configmaps'
BAD = {'metadata': {'name': 'c', 'finalizers': ['a.io/bad']}}
IGNORE = {'failurePolicy': 'Ignore'}
NOT_COVERED = 'failurePolicy Ignore does not cover this: Kubernetes'
OTHER_ERROR = 'object.absent == 1'
REFUSING = [
    f'!{CONTAINS}',
    f'{OTHER_ERROR} && !{CONTAINS}',  # the first error is an ordinary one
    'lists.range(710 * size(object.metadata.finalizers)).sort() == []',
]
PLACES = {
    'validation': validation,
    'variable': lambda text: validation('variables.v') | {'variables': [{'name': 'v', 'expression': text}]},
    'condition': lambda text: validation('false') | condition(f'!({text})'),
    'mutation': mutation,
    'condition of a mutation': lambda text: mutation('1') | condition(f'!({text})'),
}


@pytest.mark.parametrize('place', PLACES)
async def test_ignore_covers_the_errors_of_a_policy_except_those_of_such_a_call(api, place):
    path = await enforce(api, policy(PLACES[place](OTHER_ERROR) | IGNORE))
    assert (await api.post(f'{MAPS}?dryRun=All', BAD)).status == 201
    for text in REFUSING:
        assert (await api.patch(path, {'spec': PLACES[place](text)})).status == 200
        refused = await api.post(MAPS, BAD)
        assert refused.status in {403, 422}
        assert NOT_COVERED in refused.json['message']


@pytest.mark.parametrize('failure', ['Fail', 'Ignore'])
async def test_ignore_still_covers_a_mutating_policy_whose_parameters_have_no_kind(api, failure):
    unknown = {'paramKind': {'apiVersion': 'a.io/v1', 'kind': 'Gone'}, 'failurePolicy': failure}
    await enforce(api, policy(mutation(CONTAINS) | unknown))
    reply = await api.post(MAPS, BAD)
    assert reply.status == (403 if failure == 'Fail' else 201)
    assert reply.json.get('message', '').startswith('policy "p" denied request: failed to') == (failure == 'Fail')


async def test_a_binding_that_only_warns_still_refuses_nothing(api):
    await enforce(api, policy(validation(CONTAINS) | IGNORE), 'Warn')
    made = await api.post(MAPS, BAD)
    assert made.status == 201
    assert NOT_COVERED in made.headers['Warning']


@pytest.mark.parametrize('phase', ['validating', 'mutating'])
async def test_a_webhook_is_not_skipped_for_such_a_call_in_its_condition(api, authority, phase):
    path = f'{GROUP}/{phase}webhookconfigurations/w'
    await install(api, phase, configuration(authority, 1, **condition(OTHER_ERROR), **IGNORE))
    assert (await api.post(f'{MAPS}?dryRun=All', BAD)).status == 201
    assert (await api.patch(path, configuration(authority, 1, **condition(CONTAINS), **IGNORE))).status == 200
    refused = await api.post(MAPS, BAD)
    assert refused.status == 403
    assert NOT_COVERED in refused.json['message']
    assert (await api.delete(path)).status == 200
    assert (await api.post(MAPS, BAD)).status == 201


@pytest.mark.parametrize('failure', ['Fail', 'Ignore'])
@pytest.mark.parametrize('spec', [validation('math.abs(1) == 1'), mutation('math.abs(1)')], ids=['refuses', 'mutates'])
async def test_a_server_starts_under_a_policy_that_fails_on_everything_and_the_owner_can_end_it(
    serve, env, spec, failure
):
    storage = open_storage('memory://', env)
    body = policy(spec | {'failurePolicy': failure}, EVERYTHING | {'operations': ['CREATE', 'UPDATE']})
    body['metadata'] |= {'uid': 'u', 'creationTimestamp': '2026-01-01T00:00:00Z'}
    stem = f'admissionregistration.k8s.io/{body["kind"].lower().removesuffix("y")}'
    binding = {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p', 'validationActions': ['Deny']}}
    await storage.create(f'/registry/{stem}ies/p', encode(body))
    await storage.create(f'/registry/{stem}ybindings/b', encode(body | binding | {'kind': f'{body["kind"]}Binding'}))
    async with serve(storage) as world:
        api = await world.user('admin', 'system:masters')
        assert (await api.get('/readyz')).status == 200
        assert (await api.get('/api/v1/namespaces')).json['items'] == []
        [found] = (await api.get(BROKEN_PATH)).json['findings']
        assert 'math.abs()' in found['message']
        path = f'{GROUP}/{stem.partition("/")[2]}ies/p'
        edited = await api.patch(path, {'metadata': {'labels': {'a': 'b'}}})
        assert edited.status == 200, edited.text
        assert (await api.delete(path)).status == 200
        await world.server.defaults.ensure()
        assert (await api.post(MAPS, BAD)).status == 201


async def test_a_claim_with_such_a_selector_can_lose_its_finalizer(world, api):
    claim = devices.claim('c', devices.device_request('math.abs(1) == 1'))
    claim['metadata'] |= {'uid': 'u', 'creationTimestamp': '2026-01-01T00:00:00Z', 'finalizers': ['a.io/f']}
    claim['spec']['devices']['requests'][0]['exactly'] |= {'allocationMode': 'ExactCount', 'count': 1}
    await store(world.server.cache, 'resource.k8s.io/resourceclaims/default/c', claim)
    path = f'/apis/{devices.VERSION}/namespaces/default/resourceclaims/c'
    assert (await api.delete(path)).status == 200
    freed = await api.patch(path, {'metadata': {'finalizers': None}})
    assert freed.status == 200, freed.text
    assert (await api.get(path)).status == 404


TAGS = {'type': 'array', 'maxItems': 9, 'items': {'type': 'string', 'maxLength': 9}}
CRD = f'{CRDS}/crontabs.stable.example.com'


def with_rule(schema, rule):
    return definition(
        {'type': 'object', 'properties': {'v': schema, 'n': {'type': 'integer'}}, RULES: [{'rule': rule}]}
    )


async def stranded(custom, schema, value, rule):  # noqa: F811
    """Store an object with a finalizer, and then give its definition a rule that fails on it."""
    await custom.declare(with_rule(schema, 'true'))
    made = await custom.create({'v': value}, metadata={'name': 'x', 'finalizers': ['a.io/f']})
    assert made.status == 201, made.text
    changed = await custom.api.patch(CRD, with_rule(schema, rule))
    assert changed.status == 200, changed.text
    await custom.api.get(CRD)
    return f'{custom.path}/x'


@pytest.mark.parametrize(
    ('schema', 'value', 'rule'),
    [
        (TAGS, ['a'], '!dyn(self.v).contains(dyn("b"))'),
        ({'type': 'string', 'format': 'byte'}, 'a/b+', 'size(self.v) > 0'),
    ],
)
async def test_an_object_whose_rule_now_fails_is_named_and_can_be_read_and_deleted(custom, schema, value, rule):  # noqa: F811
    api = custom.api
    path = await stranded(custom, schema, value, rule)
    assert (await api.get(path)).json['spec'] == {'v': value}
    assert (await custom.create({'v': value}, 'y')).status == 422
    assert (await api.patch(path, {'metadata': {'finalizers': None}})).status == 422
    for query, count in (('', 0), ('?objects', 1)):
        found = (await api.get(BROKEN_PATH + query)).json['findings']
        named = [one['message'] for one in found if one['subject'] == 'CronTab default/x']
        assert [rule in text and 'Each update is refused' in text for text in named] == [True] * count

    assert (await api.delete(path)).status == 200
    assert (await api.patch(path, {'metadata': {'finalizers': None}, 'spec': {'n': 1}})).status == 422
    freed = await api.patch(path, {'metadata': {'finalizers': None}})
    assert freed.status == 200, freed.text
    assert LenientCase.FINALIZER_PAST_RULE in freed.headers['Warning']
    assert (await api.get(path)).status == 404


async def test_any_other_error_of_a_rule_holds_the_finalizer_as_on_kubernetes(custom):  # noqa: F811
    path = await stranded(custom, TAGS, ['a'], 'self.n > 0')
    assert (await custom.api.get(f'{BROKEN_PATH}?objects')).json['findings'] == []
    assert (await custom.api.delete(path)).status == 200
    assert (await custom.api.patch(path, {'metadata': {'finalizers': None}})).status == 422


@pytest.mark.parametrize('remedy', ['correct', 'delete'])
async def test_a_definition_whose_rule_now_fails_on_its_default_can_be_corrected_and_deleted(world, custom, remedy):  # noqa: F811
    def crd(rule):
        return definition({'type': 'object', 'properties': {'v': TAGS | {'default': ['a'], RULES: [{'rule': rule}]}}})

    api = custom.api
    old = await custom.declare(crd('"a" in self'))
    assert (await custom.create({})).status == 201
    old['spec']['versions'] = crd('self.contains("a")')['spec']['versions']
    old['metadata']['generation'] += 1
    del old['metadata']['resourceVersion']
    await store(world.server.cache, 'apiextensions.k8s.io/customresourcedefinitions/crontabs.stable.example.com', old)
    await api.get(CRD)
    assert 'no such overload' in (await custom.create({}, 'y')).text
    if remedy == 'correct':
        assert (await api.patch(CRD, crd('"a" in self'))).status == 200
        await api.get(CRD)
        assert (await custom.create({}, 'y')).status == 201
    else:
        deleted = await api.delete(CRD)
        assert deleted.status == 200, deleted.text
        await until_gone(api, CRD)


async def until_gone(api, path):
    async with api.watch(f'{CRDS}?watch=true&resourceVersion=0') as event:
        while (await api.get(path)).status != 404:
            await event()
