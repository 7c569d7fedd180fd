"""The order of the authorizers, several webhooks, and the reload of an AuthorizationConfiguration."""

import json
import re
import ssl
from types import SimpleNamespace

import pytest
from aiohttp import web
from structlog.testing import capture_logs

from kapi import configfile
from kapi.authz.configuration import parse
from kcore import tasks
from kcore.features.choice import BROKEN_PATH
from kcore.features.gates import gates_of
from tests.lab.waiting import until
from tests.support.wire import server

PODS = '/api/v1/pods'
RBAC = {'type': 'RBAC', 'name': 'rbac'}


def document(*authorizers):
    return {
        'apiVersion': 'apiserver.config.k8s.io/v1',
        'kind': 'AuthorizationConfiguration',
        'authorizers': [*authorizers],
    }


def entry(kubeconfig='/kubeconfig', *conditions, **settings):
    webhook = {
        'timeout': '30s',
        'subjectAccessReviewVersion': 'v1',
        'matchConditionSubjectAccessReviewVersion': 'v1',
        'matchConditions': [{'expression': text} for text in conditions],
        'failurePolicy': 'Deny',
        'connectionInfo': {'type': 'KubeConfigFile', 'kubeConfigFile': str(kubeconfig)},
    }
    return {'type': 'Webhook', 'name': 'hook', 'webhook': webhook | settings}


@pytest.fixture
async def hook(authority, tmp_path):
    """A webhook that responds with `status`, and a function that writes the configuration."""

    def configure(*authorizers):
        (tmp_path / 'authz').write_text(json.dumps(document(*authorizers)))
        return tmp_path / 'authz'

    async def handle(request):
        review = await request.json()
        state.asked.append(review['spec'])
        return web.json_response(review | {'status': state.status})

    state = SimpleNamespace(asked=[], status={'denied': True}, kubeconfig=tmp_path / 'hook', configure=configure)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'kubernetes'))
    async with server(handle, tls) as port:
        cluster = {'server': f'https://127.0.0.1:{port}', 'certificate-authority': str(authority.directory / 'ca.crt')}
        contexts = [{'name': 'c', 'context': {'cluster': 'c'}}]
        content = {'current-context': 'c', 'clusters': [{'name': 'c', 'cluster': cluster}], 'contexts': contexts}
        state.kubeconfig.write_text(json.dumps(content))
        yield state


@pytest.mark.parametrize(
    ('modes', 'codes'),
    [
        ('RBAC,Webhook', [200, 403]),
        ('Webhook,RBAC', [403, 403]),
        ('AlwaysDeny,AlwaysAllow,Webhook', [200, 200]),
    ],
)
async def test_the_first_mode_with_an_opinion_decides_but_never_for_masters(serve, hook, modes, codes):
    async with serve(authorization_mode=modes.split(','), authorization_webhook_config_file=hook.kubeconfig) as world:
        eve = await world.user('eve')
        assert [(await eve.get(path)).status for path in ('/version', PODS)] == codes
        assert (await (await world.user('admin', 'system:masters')).get(PODS)).status == 200


@pytest.mark.parametrize(('policy', 'code'), [('Deny', 500), ('NoOpinion', 200)])
async def test_a_response_of_a_wrong_type_is_a_failure_and_is_not_cached(serve, hook, policy, code):
    async with serve(authorization_config=hook.configure(entry(hook.kubeconfig, failurePolicy=policy), RBAC)) as world:
        eve = await world.user('eve')
        for hook.status in ({'allowed': 'true'}, {'allowed': True, 'denied': 0}, {'allowed': True, 'reason': 7}, []):
            assert [(await eve.get(path)).status for path in ('/version', PODS)] == [code, 500]
        hook.status = {'allowed': True}
        assert (await eve.get(PODS)).status == 200


async def test_a_webhook_is_asked_only_if_its_conditions_hold(serve, hook):
    selects = 'request.resourceAttributes.labelSelector.requirements.exists(r, r.values == ["web"])'
    webhook = entry(hook.kubeconfig, selects, 'has(request.resourceAttributes)', cacheAuthorizedRequests=False)
    hook.status = {'allowed': True}
    async with serve(authorization_config=hook.configure(webhook, RBAC)) as world:
        eve = await world.user('eve')
        paths = ['/version', PODS, *(f'{PODS}?labelSelector=app%3D{app}' for app in ('db', 'web', 'web'))]
        assert [(await eve.get(path)).status for path in paths] == [200, 500, 403, 200, 200]
    assert len(hook.asked) == 2


@pytest.mark.parametrize(
    ('condition', 'code', 'findings'),
    [('dyn(request.groups).contains("guests")', 500, 1), ('request.extra["tier"] == []', 200, 0)],
)
async def test_no_opinion_covers_a_failed_condition_unless_an_earlier_release_evaluated_it(
    serve, hook, condition, code, findings
):
    webhook = entry(hook.kubeconfig, condition, failurePolicy='NoOpinion')
    async with serve(authorization_config=hook.configure(webhook, RBAC)) as world:
        reply = await (await world.user('eve', 'guests')).get('/version')
        assert reply.status == code
        assert reply.text.count('write `x in y`') == findings
        found = (await (await world.user('admin', 'system:masters')).get(BROKEN_PATH)).json['findings']
    place = '--authorization-config', 'authorizers[0].webhook.matchConditions[0].expression'
    assert [(one['subject'], one['message'].partition(': ')[0]) for one in found] == [place] * findings
    assert hook.asked == []


async def test_a_changed_file_is_reloaded_and_a_bad_one_leaves_the_old_rules(serve, hook, monkeypatch):
    monkeypatch.setattr(configfile, 'POLL_S', 0.01)
    hook.status = {'allowed': True}
    async with serve(authorization_config=hook.configure(RBAC)) as world:
        eve = await world.user('eve')
        following = tasks.start_detached('reload', world.server.background()['authorization config']())
        for authorizers, logged, code in (
            ([RBAC, entry(hook.kubeconfig)], 'was reloaded', 200),
            ([RBAC, entry('/missing')], '/missing', 200),
            ([RBAC, entry(hook.kubeconfig, 'nonsense')], 'compilation failed', 200),
            ([RBAC, {'type': 'Node', 'name': 'node'}], 'the authorizer Node', 200),
            ([{'type': 'AlwaysDeny', 'name': 'alwaysdeny'}], 'the authorizer RBAC', 200),
            ([RBAC], 'was reloaded', 403),
        ):
            with capture_logs() as logs:
                hook.configure(*authorizers)
                await until(lambda logged=logged: logged in str(logs))
            assert (await eve.get(PODS)).status == code
        await tasks.stop(following)


@pytest.mark.parametrize(
    ('authorizers', 'problem'),
    [
        ([], 'at least one'),
        ([RBAC, RBAC], '[1].name: duplicate'),
        ([RBAC | {'name': 'roles'}], 'must be rbac'),
        ([{'type': 'ABAC', 'name': 'abac'}], 'not "ABAC"'),
        ([entry() | RBAC], 'may only be specified'),
        ([entry() | {'webhook': None}], 'webhook: required'),
        ([entry('relative')], 'absolute path'),
        ([entry(timeout='31s')], 'timeout'),
        ([entry(timeout=3)], 'timeout: must be a string'),
        ([entry(authorizedTTL='-1s')], 'authorizedTTL'),
        ([entry(failurePolicy='Allow')], 'failurePolicy'),
        ([entry(matchCondition=[])], 'unknown field'),
        ([entry(cacheAuthorizedRequests=False)], 'unknown field in Kubernetes 1.33'),
        ([entry('/k', 'request.user')], 'must evaluate to bool'),
        ([entry('/k', 'request.usr == ""')], 'compilation failed'),
        ([entry('/k', 'true', 'true')], 'matchConditions[1].expression: duplicate'),
        ([entry('/k', *['true'] * 65)], 'at most 64'),
    ],
)
def test_an_invalid_file_is_refused_with_the_path_of_its_field(authorizers, problem):
    with pytest.raises(ValueError, match=re.escape(problem)):
        parse(document(*authorizers), gates_of('1.33', ()))
