"""What the container of `--in docker` takes from the user's machine, and the options that each engine gets."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from kubeling.cluster.container import adoption, engine, surroundings
from kubeling.cluster.errors import ClusterError

DOCKER = engine.Engine('docker')
FEDORAS_PODMAN = {'host': {'security': {'selinuxEnabled': True}, 'cgroupControllers': ['memory', 'pids']}}


def pem(text, kind='CERTIFICATE'):
    return f'-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n'


@pytest.fixture
def carried(tmp_path, monkeypatch):
    """A function from the variables of a user's shell to those in the container, and to the warnings."""
    monkeypatch.setattr(engine, '_info', lambda _: {})

    def carry(platform='linux', **variables):
        warnings = []
        with monkeypatch.context() as patch:
            patch.setattr(surroundings, 'sys', SimpleNamespace(platform=platform, prefix=str(tmp_path)))
            patch.setattr(os, 'environ', {'HOME': str(tmp_path), 'PIP_CONFIG_FILE': os.devnull} | variables)
            (tmp_path / 'sent').write_bytes(surroundings.collect(DOCKER, warnings.append))
            patch.setattr(os, 'environ', {'SSL_CERT_FILE': str(tmp_path / 'base.pem')})
            adoption.adopt(tmp_path / 'sent', tmp_path / 'inside')
            return os.environ, warnings

    return carry


def test_proxies_and_the_index_arrive_and_a_variable_overrides_pips_file(carried, tmp_path):
    (tmp_path / 'pip.conf').write_text('[global]\nindex_url = https://a:%41@index.test\ntimeout = 1\nuser = true')
    inside, _ = carried(https_proxy='localhost.test:3128', PIP_TIMEOUT='9', PIP_CONFIG_FILE='', TOKEN='private')
    assert inside['https_proxy'] == 'localhost.test:3128'
    assert inside['PIP_INDEX_URL'] == 'https://a:%41@index.test'
    assert inside['PIP_TIMEOUT'] == '9'
    assert inside.keys() & {'PIP_USER', 'TOKEN'} == set()


def test_a_damaged_file_of_pip_is_named_without_its_content(carried, tmp_path):
    (tmp_path / 'pip.conf').write_text('index-url = https://a:sesame@index.test')
    with pytest.raises(ClusterError, match=r"pip.conf is not a valid file of pip's settings.$"):
        carried(PIP_CONFIG_FILE='')


def test_a_proxy_on_loopback_gets_the_name_of_a_mac_and_a_warning_on_linux(carried):
    inside, _ = carried('darwin', HTTPS_PROXY='http://a:b@127.0.0.1:7890', no_proxy='.test')
    assert inside['HTTPS_PROXY'] == 'http://a:b@host.docker.internal:7890'
    assert inside['no_proxy'] == '.test,host.docker.internal'
    inside, [warning] = carried(HTTPS_PROXY='localhost:7890')
    assert 'HTTPS_PROXY' not in inside
    assert warning.startswith('! HTTPS_PROXY names')


def test_authorities_are_added_to_those_of_the_base_and_no_key_goes_along(carried, tmp_path):
    of_registry = tmp_path / '.docker/certs.d/registry.test:5000'
    of_registry.mkdir(parents=True)
    (of_registry / 'ca.crt').write_text(pem('registry'))
    for name in ('base.pem', 'pip.pem', 'unhashed.pem', '0123abcd.0'):
        (tmp_path / name).write_text(pem(name.partition('.')[0]))
    (tmp_path / 'company.pem').write_text(pem('company') + pem('key', 'PRIVATE KEY'))
    inside, _ = carried(SSL_CERT_FILE=f'{tmp_path}/company.pem', SSL_CERT_DIR=str(tmp_path), PIP_CERT='~/pip.pem')
    trusted = f'{pem("base")}\n{pem("company")}{pem("0123abcd")}{pem("base")}{pem("pip")}{pem("unhashed")}'
    assert Path(inside['SSL_CERT_FILE']).read_text() == trusted
    assert Path(inside['PIP_CERT']).read_text() == trusted + pem('pip')
    [copy] = Path(inside['XDG_CONFIG_HOME']).glob('containers/certs.d/registry.test:5000/*.crt')
    assert copy.read_text() == pem('registry')


@pytest.mark.parametrize(
    ('info', 'options'),
    [
        (FEDORAS_PODMAN, ['--security-opt=label=disable', '--pids-limit=-1']),
        ({'host': {'cgroupControllers': []}}, []),
        ({'SecurityOptions': None}, ['--add-host=host.docker.internal:host-gateway']),
    ],
)
def test_each_engine_gets_the_options_that_its_defaults_call_for(monkeypatch, info, options):
    monkeypatch.setattr(engine, '_info', lambda _: info)
    assert DOCKER.run_options(own_network=True) == options
