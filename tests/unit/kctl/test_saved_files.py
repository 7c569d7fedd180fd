"""Each reader of a user's text file reads it as Windows saves it, or says to save it as UTF-8."""

import contextlib
import io
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kapi.authn.build import check_front_proxy
from kapi.authn.static import BadTokenFile, StaticTokens
from kapi.configfile import parse_strictly
from kapi.loops import trust
from kapi.storage.etcd.client import Client, EtcdDenied
from kclient import kubeconfig
from kclient.blocking.errors import CommandError
from kclient.errors import ConfigError
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kctl.main import main
from kctl.verbs.lib.machines import secret_from
from knode.images.registry.dockerconfig import read_config
from knode.images.registry.hostfiles import NodeHosts
from knode.node.errors import ImageError
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.settings.backups import passphrase_of
from kubeling.finder.inputs.imported import _kuttl_objects
from kubeling.finder.report import accepted

ENV = Env.real()
POD = 'apiVersion: v1\nkind: Pod\nmetadata: {name: p}\nspec: {containers: [{name: c, image: i}]}\n'
KUBECONFIG = """current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: 'https://127.0.0.1:1'}}]
users: [{name: u, user: {tokenFile: FILE}}]
"""
REFUSALS = (BadSetting, BadTokenFile, ClusterError, CommandError, ConfigError, EtcdDenied, ImageError)


def kctl(line):
    """A reader that runs a command on the file, which is also the standard input."""

    def read(file):
        Path('pod.yaml').write_text(POD)
        Path('kubeconfig').write_text(KUBECONFIG.replace('tokenFile: FILE', ''))
        out, err = (io.TextIOWrapper(io.BytesIO(), write_through=True) for _ in range(2))
        with pytest.MonkeyPatch.context() as patch, contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            patch.setenv('KUBECONFIG', 'kubeconfig')
            patch.setattr(sys, 'stdin', io.TextIOWrapper(io.BytesIO(file.read_bytes())))
            if main(line.replace('FILE', str(file)).split()):
                raise CommandError(err.buffer.getvalue().decode())
        return out.buffer.getvalue().decode()

    return read


def token_of_kubeconfig(file):
    Path('kubeconfig').write_text(KUBECONFIG.replace('FILE', str(file)))
    return kubeconfig.load(Path('kubeconfig'), ENV).token


def mirrors(file):
    (file.parent / 'r.test').mkdir(exist_ok=True)
    file.copy(file.parent / 'r.test' / 'hosts.toml')
    return NodeHosts(disk=ENV.disk, folder=file.parent, address_of=lambda _: '').endpoints('r.test')


def scheduled_passphrase(file):
    return passphrase_of(SimpleNamespace(settings=SimpleNamespace(backup_passphrase_file=file)), ENV)


READERS = {
    'env file': ('A=value\nB=2\n', kctl('create cm c --from-env-file FILE --dry-run=client -o yaml')),
    'set env': ('A=value\nB=2\n', kctl('set env --local -f pod.yaml -e - -o yaml')),
    'template': ('value {.kind}', kctl('set env --local -f pod.yaml A=1 -o jsonpath-file=FILE')),
    'manifest': (POD.replace('name: p', 'name: value'), kctl('set env --local -f FILE A=1 -o yaml')),
    'patch': ('{"a": "value"}\n', kctl('patch --local -f pod.yaml --type merge --patch-file FILE -o yaml')),
    'kubeconfig': ('current-context: value\n', kctl('config current-context --kubeconfig FILE')),
    'settings': ('a: value\n', lambda file: parse_strictly(file.read_bytes(), file, dict)),
    'tokenFile': ('value\n', token_of_kubeconfig),
    'config.json': ('{"credsStore": "value"}\n', lambda file: read_config(ENV, file)),
    'hosts.toml': ('[host."http://value.test"]\n', mirrors),
    'accepted findings': ('value # why\n', accepted.read),
    'template of kuttl': (POD.replace('name: p', 'name: {{ .Namespace }}'), lambda file: _kuttl_objects(file, 'value')),
    'join token': ('value\n', lambda file: secret_from(file, '--token-file', 'Token', ENV)),
    'passphrase': ('value\n', scheduled_passphrase),
}  # fmt: skip
DECODE_UTF_16 = {'manifest', 'patch', 'kubeconfig', 'settings'}
"""YAML has UTF-16 in its standard."""


@pytest.fixture
def saved(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def save(text, encoding, newline='\r\n'):
        file = tmp_path / 'saved.gotmpl.yaml'
        file.write_text(text, encoding, newline=newline)
        return file

    return save


@pytest.mark.parametrize('name', READERS)
def test_a_byte_order_mark_and_crlf_change_nothing(saved, name):
    text, read = READERS[name]
    usual = read(saved(text, 'utf-8', '\n'))
    assert 'value' in str(usual)
    assert read(saved(text, 'utf-8-sig')) == usual


@pytest.mark.parametrize('name', sorted(DECODE_UTF_16))
def test_yaml_may_be_utf_16_with_a_mark(saved, name):
    text, read = READERS[name]
    assert read(saved(text, 'utf-16')) == read(saved(text, 'utf-8'))


@pytest.mark.parametrize(
    ('name', 'encoding'),
    [
        *((name, 'utf-16') for name in READERS if name not in DECODE_UTF_16),
        *((name, 'utf-16-le') for name in READERS if name not in {'join token', 'passphrase'}),
        *((name, 'cp1252') for name in READERS if name not in {'accepted findings', 'template of kuttl'}),
    ],
)
def test_another_encoding_is_refused_with_the_remedy(saved, name, encoding):
    text, read = READERS[name]
    with pytest.raises(REFUSALS, match='save it as UTF-8'):
        read(saved(text.replace('value', 'välue') if encoding == 'cp1252' else text, encoding))


def test_a_password_in_utf_16_is_sent_to_no_registry(saved):
    with pytest.raises(CommandError, match='standard input is not UTF-8'):
        kctl('image login -u me --password-stdin 127.0.0.1:1')(saved('secret\n', 'utf-16'))


def test_a_file_of_tokens_in_utf_16_is_refused(saved):
    with pytest.raises(BadTokenFile, match='save it as UTF-8'):
        StaticTokens(saved('token,user,uid', 'utf-16-le'), ENV)


def test_a_mark_hides_no_authority_from_the_check_of_front_proxies_or_from_their_servers(saved, tmp_path):
    authority = Authority(tmp_path, ENV)
    marked = saved(authority.certificate_pem.decode(), 'utf-8-sig')
    config = SimpleNamespace(
        client_ca=authority.file, requestheader_client_ca_file=marked, requestheader_allowed_names=()
    )
    with pytest.raises(BadSetting, match='overlaps --client-ca'):
        check_front_proxy(config, ENV, SimpleNamespace(is_enabled=lambda _: True))
    assert trust._data(config, ENV.disk)['requestheader-client-ca-file'].startswith('-----BEGIN')


async def test_the_password_of_etcd_is_sent_without_its_mark_and_not_in_utf_16(saved):
    file = saved('secret\n', 'utf-8-sig')
    client = Client(SimpleNamespace(cert=None, ca=None, user='me', password_file=file), ENV)
    channel = SimpleNamespace(unary=AsyncMock(side_effect=EOFError))
    with pytest.raises(EOFError):
        await client._log_in(channel)
    assert channel.unary.call_args.args[1].endswith(b'\x06secret')
    saved('secret\n', 'utf-16')
    with pytest.raises(EtcdDenied, match='save it as UTF-8'):
        await client._log_in(channel)
