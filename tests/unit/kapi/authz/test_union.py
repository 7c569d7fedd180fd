"""How the decisions of several authorizers combine, and the words of a refusal."""

from types import SimpleNamespace

import pytest

from kapi.authn.user import User
from kapi.authz.union import ALLOW, NO_OPINION, AccessRequest, Authorizers, Decision, forbidden
from kapi.errors import to_status

ADA = User('ada')
DENY = Decision('deny', 'never')


def giving(decision):
    async def decide(_request):
        return decision

    return SimpleNamespace(decide=decide)


def undecided(reason='', error=''):
    return Decision('no opinion', reason, error)


@pytest.mark.parametrize(('decisions', 'result'), [
    ([], NO_OPINION),
    ([undecided('a', 'down'), ALLOW, DENY], ALLOW),
    ([NO_OPINION, DENY, ALLOW], DENY),
    ([undecided('a'), undecided(error='down'), undecided('b')], undecided('a\nb', 'down')),
    ([undecided(error=error) for error in ('down', 'slow', 'down')], undecided(error='[down, slow]')),
])  # fmt: skip
async def test_the_first_opinion_decides_or_else_all_reasons_and_errors_are_reported(decisions, result):
    assert await Authorizers([*map(giving, decisions)]).decide(AccessRequest(ADA, 'get', path='/')) == result


@pytest.mark.parametrize(('target', 'reason', 'message', 'details'), [
    ({'resource': 'nodes'}, '',
     'nodes is forbidden: User "ada" cannot get resource "nodes" in API group "" at the cluster scope',
     {'kind': 'nodes'}),
    ({'group': 'batch', 'resource': 'jobs', 'subresource': 'status', 'namespace': 'shop', 'name': 'a'}, 'never',
     'jobs.batch "a" is forbidden: User "ada" cannot get resource "jobs/status" in API group "batch" '
     'in the namespace "shop": never',
     {'group': 'batch', 'kind': 'jobs', 'name': 'a'}),
    ({'path': '/<b>'}, '', 'forbidden: User "ada" cannot get path "/&lt;b&gt;"', {}),
])  # fmt: skip
def test_a_refusal_says_who_cannot_do_what_and_where(target, reason, message, details):
    status = to_status(forbidden(AccessRequest(ADA, 'get', **target), reason))
    assert (status['code'], status['message'], status['details']) == (403, message, details)
