"""What an authorization webhook is sent, how its response is read, and how long that is cached."""

from types import SimpleNamespace

import pytest

from kapi.authn.user import User
from kapi.authz.configuration import MatchCondition, WebhookSettings
from kapi.authz.selectors import Requirement
from kapi.authz.union import AccessRequest, Decision
from kapi.authz.webhook import WebhookAuthorizer
from kcore.features.gates import DEFAULT, gates_of

ADA = User('ada')
LIST = AccessRequest(ADA, 'list', '', 'v1', 'pods')
LISTING = {'verb': 'list', 'version': 'v1', 'resource': 'pods'}
ALLOWED = {'status': {'allowed': True}}


def webhook(env, response=ALLOWED, *, version='v1', gates=DEFAULT, **settings):
    """An authorizer whose webhook always gives this response, and the list of the reviews that it gets."""
    reviews = []

    async def post(review):
        reviews.append(review)
        return response

    chosen = WebhookSettings(subject_access_review_version=version, **settings)
    return WebhookAuthorizer(SimpleNamespace(post=post), chosen, env, gates), reviews


@pytest.mark.parametrize(('version', 'release', 'metadata', 'groups'), [
    ('v1', '1.34', {}, 'groups'),
    ('v1beta1', '1.33', {'creationTimestamp': None}, 'group'),
])  # fmt: skip
async def test_a_review_has_the_form_of_its_version_and_no_empty_fields(env, version, release, metadata, groups):
    authorizer, reviews = webhook(env, version=version, gates=gates_of(release))
    await authorizer.decide(LIST._replace(user=User('bo', ('ops',), '7', {'site': ('north',)})))
    await authorizer.decide(AccessRequest(ADA, 'get', path='/metrics'))
    specs = [
        {'resourceAttributes': LISTING, 'user': 'bo', groups: ['ops'], 'uid': '7', 'extra': {'site': ['north']}},
        {'nonResourceAttributes': {'verb': 'get', 'path': '/metrics'}, 'user': 'ada'},
    ]
    frame = {'kind': 'SubjectAccessReview', 'apiVersion': f'authorization.k8s.io/{version}', 'metadata': metadata}
    assert reviews == [frame | {'spec': spec, 'status': {'allowed': False}} for spec in specs]


def requirement(key, operator, *values):
    return {'key': key, 'operator': operator} | ({'values': list(values)} if values else {})


@pytest.mark.parametrize(('kind', 'selector', 'sent'), [
    ('field', 'b!=2,a=1', [requirement('a', 'In', '1'), requirement('b', 'NotIn', '2')]),
    ('label', 'a in (2,1),b notin (3)', [requirement('a', 'In', '1', '2'), requirement('b', 'NotIn', '3')]),
    ('label', 'a,!b', [requirement('a', 'Exists'), requirement('b', 'DoesNotExist')]),
    ('label', 'a>1,b==2', [requirement('b', 'In', '2')]),
    *((kind, (Requirement('a', 'In', ('1',)),), [requirement('a', 'In', '1')]) for kind in ('field', 'label')),
    *((kind, selector, []) for kind in ('field', 'label') for selector in ('', 'a=1,(')),
])  # fmt: skip
async def test_a_review_has_the_parts_of_a_selector_that_can_be_understood(env, kind, selector, sent):
    authorizer, reviews = webhook(env)
    await authorizer.decide(LIST._replace(**{f'{kind}_selector': selector}))
    selection = {f'{kind}Selector': {'requirements': sent}} if sent else {}
    assert reviews[0]['spec']['resourceAttributes'] == LISTING | selection


BOTH = 'webhook subject access review returned both allow and deny response'


@pytest.mark.parametrize(('status', 'decision'), [
    ({'allowed': True}, Decision('allow', 'why')),
    ({}, Decision('no opinion', 'why')),
    ({'denied': True}, Decision('deny', 'why')),
    ({'allowed': True, 'denied': True}, Decision('deny', 'why', BOTH)),
])  # fmt: skip
async def test_a_response_allows_denies_or_passes_the_request_on(env, status, decision):
    named = {'kind': 'SubjectAccessReview', 'apiVersion': 'authorization.k8s.io/v1'}
    authorizer, _ = webhook(env, named | {'status': status | {'reason': 'why'}})
    assert await authorizer.decide(LIST) == decision


@pytest.mark.parametrize(('policy', 'verdict'), [('Deny', 'deny'), ('NoOpinion', 'no opinion')])
@pytest.mark.parametrize('other', [{'kind': 'TokenReview'}, {'apiVersion': 'authorization.k8s.io/v1beta1'}])
async def test_the_consent_in_a_response_of_another_type_is_a_failure(env, other, policy, verdict):
    authorizer, _ = webhook(env, ALLOWED | other, failure_policy=policy)
    decision = await authorizer.decide(LIST)
    assert decision.verdict == verdict
    assert 'is no SubjectAccessReview of authorization.k8s.io/v1' in decision.error


BROKEN = 'request.nonResourceAttributes.path == "/"'


@pytest.mark.parametrize(('conditions', 'verdict', 'error'), [
    (['true', 'request.user == "ada"'], 'allow', ''),
    (['true', 'request.user == "bo"'], 'no opinion', ''),
    ([BROKEN, 'false'], 'no opinion', ''),
    ([BROKEN, 'true'], 'deny', 'cel evaluation error'),
])  # fmt: skip
async def test_a_false_condition_skips_the_webhook_even_if_another_one_fails(env, conditions, verdict, error):
    authorizer, _ = webhook(env, match_conditions=tuple(map(MatchCondition, conditions)), failure_policy='Deny')
    decision = await authorizer.decide(LIST)
    assert (decision.verdict, decision.error.partition(':')[0]) == (verdict, error)


async def test_a_full_cache_forgets_its_oldest_response(env, monkeypatch):
    monkeypatch.setattr('kapi.authz.webhook.CACHED_MAX', 2)
    authorizer, reviews = webhook(env)
    for name in 'abacba':
        await authorizer.decide(LIST._replace(name=name))
    assert [review['spec']['resourceAttributes']['name'] for review in reviews] == [*'abca']


async def test_the_order_of_a_users_extra_fields_makes_no_new_request(env):
    authorizer, reviews = webhook(env)
    for keys in ('ab', 'ba'):
        await authorizer.decide(LIST._replace(user=User('ada', extra=dict.fromkeys(keys, ('1',)))))
    assert len(reviews) == 1
