"""What image names mean, and whose credentials fit them."""

import base64
import json
import random

import pytest

from knode.images.reference import parse_reference
from knode.images.registry.hosts import Hosts
from knode.images.registry.keyring import Login, keyring_of_secrets, of_config
from knode.images.registry.manifests import check_runnable, config
from knode.images.registry.tokens import Challenge, challenges
from knode.node.errors import ImageError, InvalidImageName

SHA = 'sha256:' + '1' * 64


@pytest.mark.parametrize(
    ('text', 'whole'),
    [
        ('nginx', 'docker.io/library/nginx:latest'),
        ('nginx:1.27', 'docker.io/library/nginx:1.27'),
        ('bitnami/redis', 'docker.io/bitnami/redis:latest'),
        ('index.docker.io/library/nginx', 'docker.io/library/nginx:latest'),
        ('ghcr.io/me/app:1.2', 'ghcr.io/me/app:1.2'),
        ('localhost:5000/x', 'localhost:5000/x:latest'),
        ('localhost/x', 'localhost/x:latest'),
        ('127.0.0.1:5000/a/b__c/d-e.f', '127.0.0.1:5000/a/b__c/d-e.f:latest'),
        ('[::1]:5000/x', '[::1]:5000/x:latest'),
        (f'nginx@{SHA}', f'docker.io/library/nginx@{SHA}'),
        (f'nginx:1.27@{SHA}', f'docker.io/library/nginx:1.27@{SHA}'),
    ],
)
def test_a_short_name_is_completed(text, whole):
    assert str(parse_reference(text)) == whole
    assert parse_reference(whole) == parse_reference(text)


@pytest.mark.parametrize(
    ('text', 'why'),
    [
        ('Nginx', 'invalid reference format: repository name (library/Nginx) must be lowercase'),
        ('ghcr.io/Me/app', 'invalid reference format: repository name (Me/app) must be lowercase'),
        ('', 'invalid reference format'),
        ('nginx:', 'invalid reference format'),
        ('a b', 'invalid reference format'),
        ('x/../y', 'invalid reference format'),
        ('nginx@sha256:12', 'invalid reference format'),
        ('a' * 300, 'repository name must not be more than 255 characters'),
        ('1' * 64, f'invalid repository name ({"1" * 64}), cannot specify 64-byte hexadecimal strings'),
    ],
)
def test_an_invalid_reference_is_refused_in_the_words_of_kubernetes(text, why):
    with pytest.raises(InvalidImageName) as e:
        parse_reference(text)
    assert str(e.value) == f'Failed to apply default image tag "{text}": couldn\'t parse image name "{text}": {why}'


def auth(user, password):
    return {'auth': base64.b64encode(f'{user}:{password}'.encode()).decode()}


@pytest.mark.parametrize(
    ('name', 'users'),
    [
        ('quay.io/coreos/etcd', ['coreos', 'quay']),
        ('quay.io/other/x', ['quay']),
        ('docker.io/library/nginx', ['hub']),
        ('eu.gcr.io/p/x', ['glob']),
        ('gcr.io/p/x', []),
        ('registry:5000/x', ['port']),
        ('registry/x', []),
        ('broken.io/x', []),
    ],
)
def test_the_most_specific_credentials_come_first(name, users):
    ring = of_config(
        {
            'quay.io': auth('quay', 'p'),
            'https://quay.io/coreos': auth('coreos', 'p'),
            'https://index.docker.io/v1/': auth('hub', 'a:b'),
            '*.gcr.io': {'username': 'glob', 'password': 'p'},
            'http://registry:5000/v2/': auth('port', 'p'),
            'broken.io': {'auth': 'é'},
        }
    )
    assert [login.username for login in ring.logins(name)] == users


def secret(kind, key, config):
    data = {key: base64.b64encode(json.dumps(config).encode()).decode()}
    return {'metadata': {'name': 's'}, 'type': f'kubernetes.io/{kind}', 'data': data}


def test_both_kinds_of_pull_secrets_count_and_damaged_ones_do_not():
    secrets = [
        secret('dockercfg', '.dockercfg', {'a.io': auth('old', 'p')}),
        secret('dockerconfigjson', '.dockerconfigjson', {'auths': {'a.io': auth('new', 'p')}}),
        secret('dockerconfigjson', '.dockerconfigjson', ['nonsense']),
        {'metadata': {'name': 's'}, 'type': 'kubernetes.io/dockercfg', 'data': {'.dockercfg': 'bm8='}},
        secret('opaque', '.dockercfg', {'a.io': auth('opaque', 'p')}),
    ]
    assert keyring_of_secrets(secrets).logins('a.io/x') == (Login('old', 'p'), Login('new', 'p'))


def test_mirrors_come_first_and_only_local_and_named_hosts_do_without_tls():
    hosts = Hosts.of({'docker.io': 'http://127.0.0.1:5000 mirror.lan/hub'}, ['plain.lan:5000'])
    names = ['docker.io', 'ghcr.io', '127.0.0.1:5000', '127.9.8.7', 'localhost:1', 'plain.lan:5000', 'plain.lan']
    urls = {name: [str(e.url) for e in hosts.endpoints(name)] for name in names}
    assert urls == {
        'docker.io': ['http://127.0.0.1:5000', 'https://mirror.lan/hub', 'https://registry-1.docker.io'],
        'ghcr.io': ['https://ghcr.io'],
        '127.0.0.1:5000': ['http://127.0.0.1:5000'],
        '127.9.8.7': ['http://127.9.8.7'],
        'localhost:1': ['http://localhost:1'],
        'plain.lan:5000': ['http://plain.lan:5000'],
        'plain.lan': ['https://plain.lan'],
    }


def test_several_authentication_challenges_may_stand_in_one_header():
    header = 'Basic realm="a, b", Bearer realm="https://auth.io/token",service=s,scope="repository:x:pull,push"'
    assert challenges([header, 'Negotiate']) == [
        Challenge('basic', 'a, b'),
        Challenge('bearer', 'https://auth.io/token', 's', 'repository:x:pull,push'),
    ]


@pytest.mark.parametrize(
    ('header', 'found'),
    [
        ('Basic', Challenge('basic')),
        (r'BEARER x-1="a, Basic b=\"", Realm = "https://t/\"q"', Challenge('bearer', 'https://t/"q')),
    ],
)
def test_a_challenge_may_lack_parameters_or_have_escaped_quotes(header, found):
    assert challenges([header]) == [found]


def test_any_text_is_parsed_as_challenges_without_an_error():
    chance = random.Random(1)
    parts = ('Basic', 'Bearer', 'realm', 'scheme', '=', '"', '\\', ',', ' ', 'é')
    found = [c for _ in range(2000) for c in challenges([''.join(chance.choices(parts, k=12))])]
    assert {c.scheme for c in found} == {'basic', 'bearer'}


def configuration(**fields):
    return config(json.dumps({'rootfs': {'diff_ids': [SHA]}, **fields}).encode())


def test_a_configuration_is_read_in_any_case_and_without_variables_that_have_no_value():
    found = configuration(Config={'cmd': ['x'], 'workingDir': '/w', 'ENV': ['A=', 'B', '=c'], 'volumes': {'/v': {}}})
    assert (found.cmd, found.cwd, found.env, found.volumes) == (('x',), '/w', {'A': ''}, ('/v',))


def test_an_image_needs_no_platform_but_must_not_be_for_windows():
    check_runnable(configuration(), 1)
    with pytest.raises(ImageError, match=r'no match for platform .* windows/amd64'):
        check_runnable(configuration(os='windows', architecture='amd64'), 1)
