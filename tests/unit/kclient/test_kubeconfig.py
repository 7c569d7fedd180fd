"""kubeconfig files: inline and by path, several servers, clear mistakes."""

import base64

import pytest
import yaml

from kclient.errors import ConfigError
from kclient.kubeconfig import load
from kclient.servers import extensions


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def config(**changes) -> dict:
    cluster = {'server': 'https://127.0.0.1:6443/', 'certificate-authority-data': b64('CA')}
    return {
        'clusters': [
            {'name': 'one', 'cluster': cluster},
            {'name': 'two', 'cluster': {**cluster, 'server': 'https://127.0.0.1:6444'}},
            {'name': 'foreign', 'cluster': {'server': 'https://1.2.3.4', 'certificate-authority-data': b64('other')}},
        ],
        'users': [{'name': 'me', 'user': {'client-certificate-data': b64('CRT'), 'client-key': 'me.key'}}],
        'contexts': [
            {'name': 'c', 'context': {'cluster': 'one', 'user': 'me', 'namespace': 'x'}},
            {'name': 'c2', 'context': {'cluster': 'two', 'user': 'me'}},
        ],
        'current-context': 'c',
        **changes,
    }


@pytest.fixture
def written(tmp_path):
    def write(doc) -> object:
        path = tmp_path / 'config'
        path.write_text(doc if isinstance(doc, str) else yaml.safe_dump(doc))
        (tmp_path / 'me.key').write_text('KEY')
        return path

    return write


def test_everything_of_a_context_is_read(written, env):
    found = load(written(config()), env)
    assert (found.ca_data, found.client_cert, found.client_key) == (b'CA', b'CRT', b'KEY')
    assert (found.namespace, found.cluster) == ('x', 'one')


def test_two_clusters_with_the_same_ca_are_not_merged(written, env):
    assert load(written(config()), env).servers == ('https://127.0.0.1:6443',)
    assert load(written(config()), env, 'c2').servers == ('https://127.0.0.1:6444',)


def test_servers_listed_in_the_clusters_extension_form_one_cluster(written, env):
    doc = config()
    doc['clusters'][1]['cluster']['extensions'] = extensions(['https://127.0.0.1:6443', 'https://127.0.0.1:6444'])
    assert load(written(doc), env, 'c2').servers == ('https://127.0.0.1:6444', 'https://127.0.0.1:6443')


@pytest.mark.parametrize('family', ['kubeling', 'cluster'])
def test_kubeconfigs_of_the_first_release_keep_their_failover(written, env, family):
    doc = config()
    for cluster, name in zip(doc['clusters'], (family, f'{family}-2', f'{family}-3'), strict=True):
        cluster['name'] = name
    doc['contexts'][0]['context']['cluster'] = family
    assert load(written(doc), env).servers == ('https://127.0.0.1:6443', 'https://127.0.0.1:6444')


def test_the_first_of_several_files_that_has_an_entry_wins(tmp_path, env):
    paths = [tmp_path / 'absent', tmp_path / 'a' / 'config', tmp_path / 'b' / 'config']
    for path, key, server in zip(paths[1:], (b'A', b'B'), ('https://a', 'https://b'), strict=True):
        path.parent.mkdir()
        (path.parent / 'me.key').write_bytes(key)
        doc = config()
        doc['clusters'][0]['cluster']['server'] = server
        doc['contexts'].append({'name': path.parent.name, 'context': {'cluster': 'one', 'user': 'me'}})
        path.write_text(yaml.safe_dump({**doc, 'current-context': path.parent.name}))
    found = load(paths, env)
    assert (found.servers, found.client_key) == (('https://a',), b'A')
    assert load(paths, env, 'b').servers == ('https://a',)  # names of the first file go before those of the second
    assert load(paths[::-1], env).servers == ('https://b',)


def test_impersonation_is_read_and_a_token_file_takes_precedence_over_a_token(written, env, tmp_path):
    (tmp_path / 'token').write_text('fresh\n')
    acting = {'as': 'ann', 'as-groups': ['a', 'b'], 'token': 'old', 'tokenFile': 'token'}
    found = load(written(config(users=[{'name': 'me', 'user': acting}])), env)
    assert found.token == 'fresh'
    assert found.acting_as == (('Impersonate-User', 'ann'), ('Impersonate-Group', 'a'), ('Impersonate-Group', 'b'))


@pytest.mark.parametrize(
    ('doc', 'text'),
    [
        (config(**{'current-context': ''}), 'current-context'),
        (config(**{'current-context': 'nope'}), "no context named 'nope'"),
        (config(users=[]), "no user named 'me'"),
        (config(users=[{'name': 'me', 'user': {'client-key': 'absent.key'}}]), 'client-key'),
        (config(users=[{'name': 'me', 'user': {'client-certificate-data': '???'}}]), 'not base64'),
        (config(users=[{'name': 'me', 'user': {'exec': {}}}]), r'exec\.apiVersion'),
        (config(clusters=[{'name': 'one', 'cluster': {'server': 'ftp://x'}}]), 'not an http'),
        (config(clusters=[{'name': 'one', 'cluster': {'server': 'https://x', 'insecure-skip-tls-verify': 'false'}}]),
         'insecure-skip-tls-verify: must be a boolean'),
        (config(contexts=config()['contexts'] * 2), "contexts: the name 'c' occurs twice"),
        ('- a list', 'not a kubeconfig'),
        ('a: [', ':2:1: did not find'),
    ],
)  # fmt: skip
def test_a_mistake_names_the_file_and_the_field(written, env, doc, text):
    path = written(doc)
    with pytest.raises(ConfigError, match=text) as e:
        load(path, env)
    assert str(path) in str(e.value)


def test_no_credentials_are_read_for_a_server_without_tls(written, env):
    plain = [{'name': 'one', 'cluster': {'server': 'http://127.0.0.1:8080'}}]
    found = load(written(config(clusters=plain, users=[{'name': 'me', 'user': {'token': 't', 'as': 'ada'}}])), env)
    assert (found.token, found.acting_as) == ('', (('Impersonate-User', 'ada'),))


def test_base64_may_have_line_ends(written, env):
    wrapped = base64.encodebytes(b'x' * 100).decode()
    clusters = [{'name': 'one', 'cluster': {'server': 'https://x', 'certificate-authority-data': wrapped}}]
    assert load(written(config(clusters=clusters)), env).ca_data == b'x' * 100


def test_a_missing_kubeconfig_gives_a_one_line_error(tmp_path, env):
    with pytest.raises(ConfigError, match='no such kubeconfig'):
        load(tmp_path / 'absent', env)


def test_unusable_certificates_are_a_configuration_error(written, env):
    with pytest.raises(ConfigError, match='certificate or key'):
        load(written(config()), env).ssl_context()


def test_a_config_is_current_until_one_of_its_files_changes(tmp_path, env):
    path = tmp_path / 'config'
    key = tmp_path / 'me.key'
    path.write_text(yaml.safe_dump(config()))
    key.write_bytes(b'KEY')
    known = load(path, env)
    assert known.current(env) is known
    key.write_bytes(b'NEW')
    assert known.current(env).client_key == b'NEW'
    key.unlink()
    with pytest.raises(ConfigError, match=r'me\.key'):
        known.current(env)
