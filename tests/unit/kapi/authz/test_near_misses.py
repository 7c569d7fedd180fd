"""An allowed request with one thing changed is refused, also by an authorizer that has just cached its decision."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from kapi.authn.user import User
from kapi.authz.components import Components
from kapi.authz.configuration import WebhookSettings
from kapi.authz.rbac import Rbac
from kapi.authz.rules import rule_of, uncovered_rules
from kapi.authz.union import AccessRequest
from kapi.authz.webhook import WebhookAuthorizer
from kcore.features.gates import DEFAULT
from tests.support.kapi.cached import StoppedClock, store

RBAC = 'rbac.authorization.k8s.io'
ADA = User('ada', ('ops',))
SCALE = AccessRequest(ADA, 'patch', 'apps', 'v1', 'deployments', 'scale', 'shop', 'web')
SCALING = {'verbs': ['patch'], 'apiGroups': ['apps'], 'resources': ['deployments/scale'], 'resourceNames': ['web']}
OTHER_TARGETS = [
    *({'verb': verb} for verb in ('update', 'PATCH', '*')),
    *({'group': group} for group in ('', 'apps.example.com', '*')),
    *({'resource': resource} for resource in ('statefulsets', 'deployment', '*')),
    *({'subresource': subresource} for subresource in ('', 'status', '*')),
    *({'namespace': namespace} for namespace in ('', 'shop2')),
    *({'name': name} for name in ('', 'web2', '*')),
    {'path': '/apis/apps'},
]
GROUP = {'kind': 'Group', 'name': 'ops'}
ROLE = f'{RBAC}/roles/shop/scaler'
BINDING = f'{RBAC}/rolebindings/shop/scalers'
IN_SHOP = {'name': 'scalers', 'namespace': 'shop'}


def binding(*subjects, kind='Role', role='scaler', metadata=IN_SHOP):
    return {'metadata': metadata, 'roleRef': {'kind': kind, 'name': role}, 'subjects': subjects}


def role(*rules, name='scaler', labels=None, **more):
    return {'metadata': {'name': name, 'labels': labels}, 'rules': rules, **more}


async def authorizer(cache, objects):
    for key, obj in objects.items():
        await store(cache, key, obj)
    await cache.fresh()
    return Rbac(cache)


async def allows(authorizer, request):
    return (await authorizer.decide(request)).verdict == 'allow'


async def allowed_changes(authorizer, request, changes):
    """The changes with which `request` is still allowed. The request itself comes first, and must be allowed."""
    assert await allows(authorizer, request)
    return [change for change in changes if await allows(authorizer, request._replace(**change))]


async def test_a_rule_allows_no_other_verb_group_resource_namespace_or_name(cache):
    rbac = await authorizer(cache, {ROLE: role(SCALING), BINDING: binding(GROUP)})
    assert await allowed_changes(rbac, SCALE, OTHER_TARGETS) == []


@pytest.mark.parametrize(('subject', 'user', 'others'), [
    (GROUP, ADA, [User('ada'), User('ada', ('Ops',)), User('ops')]),
    ({'kind': 'User', 'name': 'ada'}, ADA, [User('Ada', ADA.groups), User('bo', ('ada',))]),
    ({'kind': 'ServiceAccount', 'name': 'bot', 'namespace': 'ci'}, User('system:serviceaccount:ci:bot'),
     [User('system:serviceaccount:shop:bot'), User('system:serviceaccount:ci:bot2'), User('bot')]),
])  # fmt: skip
async def test_a_binding_holds_for_no_other_subject(cache, subject, user, others):
    rbac = await authorizer(cache, {ROLE: role(SCALING), BINDING: binding(subject)})
    assert await allowed_changes(rbac, SCALE._replace(user=user), [{'user': other} for other in others]) == []


@pytest.mark.parametrize(('pattern', 'path', 'others'), [
    ('/status', '/status', ['/status/', '/status/disk', '/statuses', '/stat']),
    ('/status/*', '/status/disk', ['/status', '/statuses/disk', '/old/status/disk']),
])  # fmt: skip
async def test_a_rule_for_a_url_allows_no_other_path_or_verb(cache, pattern, path, others):
    objects = {
        f'{RBAC}/clusterroles/scaler': role({'verbs': ['get'], 'nonResourceURLs': [pattern]}),
        f'{RBAC}/clusterrolebindings/b': binding(GROUP, kind='ClusterRole', metadata={'name': 'b'}),
    }
    changes = [{'verb': 'post'}, {'path': '', 'resource': 'status'}, *({'path': other} for other in others)]
    assert await allowed_changes(await authorizer(cache, objects), AccessRequest(ADA, 'get', path=path), changes) == []


PART = f'{RBAC}/clusterroles/part'
WHOLE = f'{RBAC}/clusterroles/whole'
GATHERS = {'clusterRoleSelectors': [{'matchLabels': {'into': 'whole'}}]}
DIRECT = {ROLE: role(SCALING), BINDING: binding({'kind': 'User', 'name': 'ada'}, GROUP)}
AGGREGATED = {
    PART: role(SCALING, name='part', labels={'into': 'whole'}),
    WHOLE: role(name='whole', aggregationRule=GATHERS),
    BINDING: binding(GROUP, kind='ClusterRole', role='whole'),
}


@pytest.mark.parametrize(('objects', 'key', 'replacement'), [
    pytest.param(DIRECT, BINDING, None, id='the binding is deleted'),
    pytest.param(DIRECT, BINDING, binding(), id='the subject is removed'),
    pytest.param(DIRECT, BINDING, binding({'kind': 'Group', 'name': 'dev'}), id='the subject is replaced'),
    pytest.param(DIRECT, BINDING, binding(GROUP, kind='ClusterRole'), id='the binding names another role'),
    pytest.param(DIRECT, ROLE, None, id='the role is deleted'),
    pytest.param(DIRECT, ROLE, role(), id='the rule is removed'),
    pytest.param(DIRECT, ROLE, role(SCALING | {'resourceNames': ['db']}), id='the rule is replaced'),
    pytest.param(AGGREGATED, PART, None, id='the aggregated role is deleted'),
    pytest.param(AGGREGATED, PART, role(SCALING, name='part'), id='it loses its label'),
    pytest.param(AGGREGATED, PART, role(name='part', labels={'into': 'whole'}), id='it loses its rule'),
    pytest.param(AGGREGATED, WHOLE, role(name='whole'), id='the aggregation is removed'),
])  # fmt: skip
async def test_a_right_ends_with_each_link_between_the_user_and_the_rule(cache, objects, key, replacement):
    rbac = await authorizer(cache, objects)
    assert await allows(rbac, SCALE)
    if replacement is None:
        await cache.delete(f'/registry/{key}')
    else:
        await store(cache, key, replacement)
    await cache.fresh()
    assert not await allows(rbac, SCALE)


async def test_a_right_outlasts_one_of_two_bindings_that_give_it(cache):
    rbac = await authorizer(cache, DIRECT | {f'{BINDING}2': binding(GROUP)})
    assert await allows(rbac, SCALE)
    await cache.delete(f'/registry/{BINDING}')
    await cache.fresh()
    assert await allows(rbac, SCALE)


async def test_the_schedulers_right_to_bind_a_pod_extends_to_no_other_write_or_user():
    bind = AccessRequest(User('system:kube-scheduler'), 'create', '', 'v1', 'pods', 'binding', 'shop', 'web')
    changes = [
        *({'subresource': subresource} for subresource in ('', 'exec', 'eviction')),
        {'verb': 'update'},
        {'group': 'example.com'},
        {'resource': 'secrets'},
        {'path': '/metrics'},
        {'user': User('ada', ('system:kube-scheduler',))},
    ]
    assert await allowed_changes(Components(), bind, changes) == []


def webhook(env, verdicts):
    """An authorizer whose webhook gives these verdicts, one for each call."""
    verdicts = iter(verdicts)

    async def post(_review):
        return {'status': {'allowed': next(verdicts)}}

    return WebhookAuthorizer(SimpleNamespace(post=post), WebhookSettings(), env, DEFAULT)


async def test_a_webhooks_cached_consent_holds_for_no_other_request(env):
    users = [replace(ADA, name='bo'), User('ada'), replace(ADA, uid='7'), replace(ADA, extra={'scopes': ('all',)})]
    changes = [*OTHER_TARGETS, *({'user': user} for user in users)]
    changes += [{'version': 'v2'}, {'label_selector': 'tier=db'}, {'field_selector': 'metadata.name=db'}]
    assert await allowed_changes(webhook(env, [True, *(False for _ in changes)]), SCALE, changes) == []


@pytest.mark.parametrize(('verdict', 'cached_s'), [(True, 300), (False, 30)])
async def test_a_webhook_is_asked_again_when_its_verdict_has_expired(env, verdict, cached_s):
    clock = StoppedClock(env)
    asking = webhook(env, [verdict, not verdict])
    assert await allows(asking, SCALE) == verdict
    clock.advance(cached_s - 1)
    assert await allows(asking, SCALE) == verdict
    clock.advance(1)
    assert await allows(asking, SCALE) != verdict


async def test_a_wildcard_with_an_empty_subresource_matches_nothing(cache):
    odd = SCALING | {'resources': ['*/']}
    rbac = await authorizer(cache, {ROLE: role(odd), BINDING: binding(GROUP)})
    assert not await allows(rbac, SCALE._replace(subresource=''))
    wanted = rule_of(SCALING | {'resources': ['deployments']})
    assert list(uncovered_rules([wanted], [rule_of(odd)])) == [wanted]


EVERYWHERE = {f'{RBAC}/clusterrolebindings/b': binding(GROUP, kind='ClusterRole', metadata={'name': 'b'})}


@pytest.mark.parametrize(('rule', 'allowed'), [
    ({'nonResourceURLs': ['*']}, ['path', 'nothing']),
    ({'nonResourceURLs': ['*'], 'resourceNames': ['web']}, ['path', 'nothing']),
    ({'apiGroups': ['*'], 'resources': ['*']}, ['resource', 'version']),
])  # fmt: skip
async def test_a_rule_for_all_urls_and_one_for_all_resources_exclude_each_other(cache, rule, allowed):
    rbac = await authorizer(cache, EVERYWHERE | {f'{RBAC}/clusterroles/scaler': role({'verbs': ['get'], **rule})})
    targets = {'path': {'path': '/a'}, 'nothing': {}, 'resource': {'resource': 'pods'}, 'version': {'version': '*'}}
    assert [name for name in targets if await allows(rbac, AccessRequest(ADA, 'get', **targets[name]))] == allowed


async def test_a_user_has_each_rule_once_and_those_of_a_namespace_only_there(cache):
    reading = SCALING | {'verbs': ['get']}
    rbac = await authorizer(cache, DIRECT | EVERYWHERE | {f'{RBAC}/clusterroles/scaler': role(reading)})
    assert list(rbac.rules_for(ADA, '')) == [rule_of(reading)]
    assert list(rbac.rules_for(ADA, 'shop')) == [rule_of(reading), rule_of(SCALING)]


@pytest.mark.parametrize('step', [1, -1])
async def test_the_reason_names_the_first_subject_of_the_binding_that_matches(cache, step):
    first, second = [GROUP, {'kind': 'User', 'name': 'ada'}][::step]
    rbac = await authorizer(cache, {ROLE: role(SCALING), BINDING: binding(first, second)})
    assert (await rbac.decide(SCALE)).reason.endswith(f'to {first["kind"]} "{first["name"]}"')
