"""The chain of authorizers that flags or a file describe, with fake webhooks."""

import json
import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from kapi.authn.user import User
from kapi.authz.build import RETIRED_S, Authorization
from kapi.authz.configuration import parse
from kapi.authz.rules import ALL_PERMISSIONS, RuleList, list_rules
from kapi.authz.union import AccessRequest
from kapi.config import ApiConfig
from kcore import tasks
from kcore.bad_setting import BadSetting
from kcore.features.gates import DEFAULT, gates_of
from kcore.network.proxy_choice import ProxyChoice
from tests.lab.waiting import until
from tests.support.kapi.cached import StoppedClock

ADA = User('ada')
LIST = AccessRequest(ADA, 'list', '', 'v1', 'pods')
RBAC = {'type': 'RBAC', 'name': 'rbac'}
NODE = {'type': 'Node', 'name': 'node'}
ALWAYS_ALLOW = {'type': 'AlwaysAllow', 'name': 'alwaysallow'}


def document(*authorizers):
    return {
        'apiVersion': 'apiserver.config.k8s.io/v1',
        'kind': 'AuthorizationConfiguration',
        'authorizers': [*authorizers],
    }


def hook(**settings):
    connection = {'type': 'KubeConfigFile', 'kubeConfigFile': '/etc/hook/kubeconfig'}
    webhook = {
        'timeout': '3s',
        'subjectAccessReviewVersion': 'v1',
        'failurePolicy': 'Deny',
        'connectionInfo': connection,
    }
    return {'type': 'Webhook', 'name': 'hook', 'webhook': webhook | settings}


class Remote:
    """The client of a webhook that allows only `list`."""

    def __init__(self, kubeconfig, timeout_s):
        self.kubeconfig = kubeconfig
        self.timeout_s = timeout_s
        self.reviews = []
        self.is_closed = False

    async def post(self, review):
        self.reviews.append(review)
        return {'status': {'allowed': review['spec']['resourceAttributes']['verb'] == 'list'}}

    async def close(self):
        self.is_closed = True


@pytest.fixture
def remotes(monkeypatch):
    """The clients of webhooks, in the order in which they are made."""
    made = []

    def from_kubeconfig(path, _env, _proxies, timeout_s, **_):
        made.append(Remote(path, timeout_s))
        return made[-1]

    monkeypatch.setattr('kapi.authz.build.from_kubeconfig', from_kubeconfig)
    return made


@pytest.fixture
def setup(env, cache, tmp_path):
    """`start` builds the chain from these authorizers or else from the flags. `write` replaces its file."""
    file = tmp_path / 'authorization.json'

    def write(*authorizers):
        file.write_text(json.dumps(document(*authorizers)))

    def start(*authorizers, **flags):
        if authorizers:
            write(*authorizers)
            flags['authorization_config'] = file
        config = ApiConfig(tls_cert=Path('a'), tls_key=Path('b'), client_ca=Path('c'), **flags)
        return Authorization(config, env, cache, DEFAULT, ProxyChoice(env.clock))

    return SimpleNamespace(start=start, write=write)


BY_FLAG = {'authorization_webhook_config_file': Path('/hook')}


def ttls(authorized_s, unauthorized_s):
    prefix = 'authorization_webhook_cache'
    return BY_FLAG | {f'{prefix}_authorized_ttl_s': authorized_s, f'{prefix}_unauthorized_ttl_s': unauthorized_s}


@pytest.mark.parametrize(('authorizers', 'flags', 'consent_s', 'refusal_s'), [
    ([], BY_FLAG, 300, 30),
    ([], ttls(7, 5), 7, 5),
    ([], ttls(0, 5), 0, 5),
    ([], ttls(7, 0), 7, 0),
    ([hook()], {}, 300, 30),
    ([hook(authorizedTTL='7s', unauthorizedTTL='5s')], {}, 7, 5),
    ([hook(authorizedTTL='7s', cacheAuthorizedRequests=False, cacheUnauthorizedRequests=True)], {}, 0, 30),
    ([hook(unauthorizedTTL='5s', cacheAuthorizedRequests=True, cacheUnauthorizedRequests=False)], {}, 300, 0),
])  # fmt: skip
async def test_a_verdict_is_cached_as_long_as_the_settings_say(
    env, setup, remotes, *, authorizers, flags, consent_s, refusal_s
):
    clock = StoppedClock(env)
    chain = setup.start(*authorizers, **flags).chain
    reviews = remotes[0].reviews
    for request, cached_s in ((LIST, consent_s), (LIST._replace(verb='delete'), refusal_s)):
        reviews.clear()
        await chain.decide(request)
        if cached_s:
            clock.advance(cached_s - 1)
            await chain.decide(request)
            assert len(reviews) == 1
            clock.advance(1)
        await chain.decide(request)
        assert len(reviews) == 2


async def test_the_flags_name_the_kubeconfig_and_the_version_and_their_path_is_not_mounted(setup, remotes):
    mounts = {'/hook': '/elsewhere'}
    await setup.start(**BY_FLAG, authorization_webhook_version='v1beta1', config_mounts=mounts).chain.decide(LIST)
    [remote] = remotes
    assert (remote.kubeconfig, remote.timeout_s) == (Path('/hook'), 30)
    assert remote.reviews[0]['apiVersion'] == 'authorization.k8s.io/v1beta1'


async def test_the_paths_in_a_file_and_in_its_kubeconfig_are_found_below_the_mounts(setup, authority, tmp_path):
    cluster = {'server': 'https://127.0.0.1', 'certificate-authority': '/etc/trust/ca.crt'}
    contexts = [{'name': 'c', 'context': {'cluster': 'c'}}]
    kubeconfig = {'current-context': 'c', 'clusters': [{'name': 'c', 'cluster': cluster}], 'contexts': contexts}
    (tmp_path / 'kubeconfig').write_text(json.dumps(kubeconfig))
    mounts = {'/etc/hook': str(tmp_path), '/etc/trust': str(tmp_path)}
    with pytest.raises(BadSetting, match=re.escape(f'{tmp_path}/ca.crt')):
        setup.start(hook(), config_mounts=mounts)
    await setup.start(hook(), config_mounts=mounts | {'/etc/trust': str(authority.directory)}).close()


async def test_masters_are_allowed_before_any_authorizer_is_asked(setup):
    chain = setup.start(authorization_mode=('AlwaysDeny',)).chain
    refused = await chain.decide(LIST)
    assert (refused.verdict, refused.reason) == ('no opinion', 'Everything is forbidden.')
    assert (await chain.decide(LIST._replace(user=User('root', ('system:masters',))))).verdict == 'allow'


def unsupported(authorizer):
    return f'{authorizer} authorizer does not support user rule resolution'


@pytest.mark.parametrize(('authorizers', 'user', 'found'), [
    ([NODE, RBAC], ADA, RuleList([], [], incomplete=False)),
    ([RBAC, ALWAYS_ALLOW], ADA, RuleList([*ALL_PERMISSIONS], [], incomplete=False)),
    ([NODE, RBAC], User('system:node:oak', ('system:nodes',)), RuleList([], [unsupported('node')], incomplete=True)),
    ([RBAC, hook()], ADA, RuleList([], [unsupported('webhook')], incomplete=True)),
])  # fmt: skip
@pytest.mark.usefixtures('remotes')
async def test_a_list_of_rules_says_which_authorizer_makes_it_incomplete(setup, authorizers, user, found):
    assert list_rules(setup.start(*authorizers).chain, user, 'shop') == found


@pytest.fixture
async def reload(setup, remotes, monkeypatch):
    """Starts with RBAC and a webhook. The function replaces the authorizers, and returns the log of that."""
    monkeypatch.setattr('kapi.configfile.POLL_S', 0.001)
    authorization = setup.start(RBAC, hook())
    following = tasks.start_detached('reload', authorization.follow())

    async def replace(*authorizers):
        with capture_logs() as logs:
            setup.write(*authorizers)
            return str(await until(lambda: logs, every_s=0.001))

    yield replace
    await tasks.stop(following)
    await authorization.close()
    assert [remote for remote in remotes if not remote.is_closed] == []


async def test_a_reload_may_change_the_webhooks_but_not_which_built_in_authorizers_there_are(reload):
    assert 'only a restart can add or remove the authorizer RBAC' in await reload(hook())
    assert 'only a restart can add or remove the authorizer Node' in await reload(NODE, RBAC)
    assert 'was reloaded' in await reload(RBAC)


async def test_a_replaced_webhook_stays_open_for_its_requests_and_is_closed_by_a_later_reload(env, reload, remotes):
    clock = StoppedClock(env)
    for timeout, passed_s, closed in (('4s', 0, []), ('5s', RETIRED_S, []), ('6s', 1, [3])):
        clock.advance(passed_s)
        await reload(RBAC, hook(timeout=timeout))
        assert [remote.timeout_s for remote in remotes if remote.is_closed] == closed


def conditions(count):
    return [{'expression': f'request.user != "{n}"'} for n in range(count)]


def test_a_file_at_the_limits_and_without_the_optional_fields_is_valid_in_the_oldest_release():
    full = hook(timeout='30s', matchConditionSubjectAccessReviewVersion='v1', matchConditions=conditions(64))
    entries = parse(document(hook(), full | {'name': 'full'}), gates_of('1.33'))
    assert [len(entry.webhook.match_conditions) for entry in entries] == [0, 64]


@pytest.mark.parametrize(
    'settings', [{'matchConditions': conditions(1)}, {'matchConditionSubjectAccessReviewVersion': 'v1beta1'}]
)
def test_match_conditions_need_the_version_v1(settings):
    with pytest.raises(ValueError, match='matchConditionSubjectAccessReviewVersion: must be v1'):
        parse(document(hook(**settings)), DEFAULT)
