"""Calls to webhooks and identity providers: what a kubeconfig makes them send, and when they are repeated."""

import base64
import errno
from itertools import pairwise
from pathlib import Path

import orjson
import pytest
from structlog.testing import capture_logs

from kapi.authn.remote import BadRemote, RemoteError, from_kubeconfig
from kcore.network.calls import NoReply, Reply
from kcore.network.proxy_choice import ProxyChoice
from kcore.sim import World
from tests.support.certificates import IS_CA, certificate, new_key, pem, subject_of

SERVER = 'https://hook.test/'
URL = f'{SERVER}?timeout=30s'
CA = pem(certificate(subject_of('hooks'), new_key(), critical=[IS_CA]))
JSON = {'Content-Type': 'application/json'}


@pytest.fixture
def world(outside):
    outside.pages[URL] = {}
    return World(1)


def client(world, cluster=(), user=(), **options):
    """The client of a kubeconfig whose cluster and user have these fields."""
    env = world.host('10.0.0.1').env
    usual = {'server': SERVER, 'certificate-authority-data': base64.b64encode(CA).decode()}
    document = {'clusters': [{'cluster': usual | dict(cluster)}], 'users': [{'user': dict(user)}]}
    env.disk.replace(Path('/hook'), orjson.dumps(document))
    return from_kubeconfig(Path('/hook'), env, ProxyChoice(env.clock), **options)


def failure(code):
    error = NoReply('broken')
    error.__cause__ = OSError(code, 'broken')
    return error


@pytest.mark.parametrize(('user', 'headers'), [
    ({}, JSON),
    ({'token': 'abc'}, JSON | {'Authorization': 'Bearer abc'}),
    ({'username': 'api', 'password': 'pw'}, JSON | {'Authorization': 'Basic YXBpOnB3'}),
])  # fmt: skip
def test_a_review_is_json_with_the_kubeconfigs_credentials_and_follows_no_redirect(world, outside, user, headers):
    world.run(client(world, user=user).post({'kind': 'TokenReview'}))
    (request,) = outside.requests
    assert (request.method, request.data, request.headers) == ('POST', b'{"kind":"TokenReview"}', headers)
    assert not request.allow_redirects


@pytest.mark.parametrize(('query', 'timeout_s', 'sent'), [
    ('', 3, '?timeout=3s'), ('', 0.25, '?timeout=250ms'), ('?a=b', 30, '?a=b&timeout=30s'),
])  # fmt: skip
def test_the_url_of_a_review_tells_the_webhook_its_timeout(world, outside, query, timeout_s, sent):
    outside.pages[SERVER + sent] = {}
    world.run(client(world, {'server': SERVER + query}, timeout_s=timeout_s).post({}))
    assert outside.count(SERVER + sent) == 1


def test_a_document_is_fetched_without_a_body_and_through_redirects(world, outside):
    world.run(client(world).get(URL))
    (request,) = outside.requests
    assert (request.method, request.data, request.headers) == ('GET', None, {})
    assert request.allow_redirects


@pytest.mark.parametrize(('cluster', 'name'), [({}, None), ({'tls-server-name': 'inner.test'}, 'inner.test')])
def test_a_server_is_verified_by_the_kubeconfigs_ca_and_name(world, outside, cluster, name):
    world.run(client(world, cluster).post({}))
    (request,) = outside.requests
    assert [ca['subject'] for ca in request.ssl.get_ca_certs()] == [((('commonName', 'hooks'),),)]
    assert request.server_hostname == name


@pytest.mark.parametrize(('cluster', 'why'), [
    ({'server': ''}, 'the cluster has no server'),
    *(({'proxy-url': url}, 'proxy-url must be') for url in ('ftp://proxy.test', 'http://:80', 'http://proxy.test:0')),
])  # fmt: skip
def test_a_kubeconfig_with_an_address_that_leads_nowhere_is_refused(world, cluster, why):
    with pytest.raises(BadRemote, match=why):
        client(world, cluster)


@pytest.mark.parametrize(('user', 'warnings'), [
    ({'token': 'abc'}, 0), ({'exec': {'command': 'login'}}, 1), ({'auth-provider': {'name': 'oidc'}}, 1),
])  # fmt: skip
def test_a_credential_plugin_is_not_ignored_silently(world, user, warnings):
    with capture_logs() as logs:
        client(world, user=user)
    assert [entry['event'] for entry in logs] == ['credential plugins of webhooks are not supported'] * warnings


@pytest.mark.parametrize(('code', 'attempts'), [(errno.ECONNRESET, 5), (errno.ECONNREFUSED, 1)])
def test_a_review_is_sent_again_after_a_reset_but_not_after_a_refused_connection(world, outside, code, attempts):
    outside.pages[URL] = failure(code)
    with pytest.raises(RemoteError, match='broken'):
        world.run(client(world).post({}))
    assert outside.count(URL) == attempts


@pytest.mark.parametrize(('drawn', 'stretch'), [(0.0, 1.0), (1.0, 1.2)])
def test_the_pauses_between_attempts_grow_by_half_with_a_jitter_of_a_fifth(world, outside, drawn, stretch):
    outside.pages[URL] = Reply(500, {}, b'')
    world.host('10.0.0.1').env.rng.random = lambda: drawn
    with pytest.raises(RemoteError, match='answered 500'):
        world.run(client(world).post({}))
    pauses = [later.at - earlier.at for earlier, later in pairwise(outside.requests)]
    assert pauses == pytest.approx([0.5 * 1.5**n * stretch for n in range(4)], abs=0.001)


def test_only_a_review_waits_for_retry_after(world, outside):
    outside.pages[URL] = Reply(503, {'Retry-After': '0'}, b'')
    with pytest.raises(RemoteError, match='answered 503'):
        world.run(client(world).get(URL))
    with pytest.raises(RemoteError, match='answered 503'):
        world.run(client(world).post({}))
    assert [request.method for request in outside.requests] == ['GET'] + ['POST'] * 11
