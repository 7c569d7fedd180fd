"""A mistake in the server's settings is reported in a sentence that names the file or the flag."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kapi.app import run
from kapi.authn.build import check_front_proxy
from kapi.schemas import builtin
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.gates import DEFAULT, gates_of
from kcore.tasks import until_signalled
from tests.support.kapi.audit import audited
from tests.support.kapi.server.settings import settings

MISTAKES: list[tuple[str, bytes | None, str]] = [
    ('token_auth_file', b'tok\n', '--token-auth-file {file}: line 1: token,user,uid expected'),
    ('token_auth_file', b'\xff,u,1\n', '--token-auth-file {file}: '),
    ('token_auth_file', None, '--token-auth-file .*No such file'),
    ('tls_cert', None, '{file}: No such file'),
    ('tls_key', b'x', 'key'),
    ('client_ca', b'x', '{file}: no CA certificate in PEM form'),
    ('service_account_signing_key_file', b'x', '{file}: no private key in PEM form'),
    ('encryption_key_file', b'x', '{file}: line 1: NAME and 32 bytes'),
    ('encryption_key_file', 'key é'.encode(), '{file}: line 1: NAME and 32 bytes'),
    ('client_ca', b'\xb1', '{file}: '),
    ('service_account_signing_key_file', b'\xb1', '{file}: '),
    ('token_auth_file', b'one,ada,1,"dev\ntwo,bob,2,admins\n', 'line 1: a quote is not closed'),
    ('token_auth_file', b'\none,ada,1, "a,b"\n', 'line 2: a quote'),
    ('authentication_config', None, '--authentication-config {file}: No such file'),
    ('authentication_config', b'jwt: {}', '--authentication-config {file}:1:1: jwt: must be a list'),
    (
        'authentication_token_webhook_config_file',
        b'clusters: [{cluster: {insecure-skip-tls-verify: "false"}}]',
        'insecure-skip-tls-verify: must be a boolean',
    ),
    ('authentication_token_webhook_config_file', b'x', '{file}: must be an object'),
    ('authorization_webhook_config_file', b'x', '{file}: must be an object'),
    ('authorization_webhook_config_file', b'{}', '{file}: no kubeconfig'),
    ('requestheader_client_ca_file', b'x', '{file}: no CA certificate in PEM form'),
]


@pytest.mark.parametrize(('setting', 'content', 'why'), MISTAKES, ids=lambda v: v if isinstance(v, str) else '')
async def test_a_file_that_cannot_be_used_is_named(
    authority: Any, tmp_path: Path, setting: str, content: bytes | None, why: str
) -> None:
    file = tmp_path / 'none' / 'x'
    if content is not None:
        file = tmp_path / 'x'
        file.write_bytes(content)
    with pytest.raises(BadSetting, match=why.format(file=file)):
        await run(settings(authority, **{setting: file}), Env.real(), lambda: None)


async def test_front_proxies_that_share_the_authority_of_users_must_be_named(authority: Any) -> None:
    shared = {'requestheader_client_ca_file': authority.directory / 'ca.crt'}
    with pytest.raises(BadSetting, match='overlaps --client-ca'):
        await run(settings(authority, **shared), Env.real(), lambda: None)
    for release, names in (('1.34', ()), ('1.35', ('proxy',))):
        config = settings(authority, **shared, requestheader_allowed_names=names)
        check_front_proxy(config, Env.real(), gates_of(release))


async def test_an_audit_log_that_cannot_be_opened_is_named(authority: Any, tmp_path: Path) -> None:
    log = tmp_path / 'log'
    log.mkdir()
    with pytest.raises(BadSetting, match=f'--audit-log-path {log}: Is a directory'):
        await run(settings(authority, **audited(log)), Env.real(), lambda: None)


async def test_a_bad_oidc_ca_file_is_named(authority: Any, tmp_path: Path) -> None:
    file = tmp_path / 'x'
    file.write_text('x')
    provider = {'oidc_issuer_url': 'https://x', 'oidc_client_id': 'c', 'oidc_ca_file': file}
    with pytest.raises(BadSetting, match=f'--oidc-ca-file {file}'):
        await run(settings(authority, **provider), Env.real(), lambda: None)


@pytest.mark.parametrize('flag', ['audit_policy_file', 'service_account_key_file'])
def test_flags_that_need_another_flag_are_refused_alone(authority: Any, tmp_path: Path, flag: str) -> None:
    with pytest.raises(ValueError, match=f'{flag.replace("_", "-")} needs '):
        settings(authority, **{flag: (tmp_path,) if flag.startswith('service') else tmp_path})


async def test_a_bad_setting_ends_a_process_without_a_traceback(capsys: Any) -> None:
    async def main() -> None:
        raise BadSetting('--x y: no')

    assert await until_signalled(main()) == 1
    said = capsys.readouterr()
    assert '--x y: no' in said.out + said.err
    assert 'Traceback' not in said.out + said.err


async def test_a_server_reads_only_the_schemas_of_its_release(serve, monkeypatch):
    asked = set()
    read = builtin._read
    monkeypatch.setattr(builtin, '_read', lambda minor: asked.add(minor) or read(minor))
    pod = {'metadata': {'name': 'a'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}], 'hostnameOverride': 'h'}}
    async with serve(kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        pods = '/api/v1/namespaces/default/pods'
        assert (
            'unknown field "spec.hostnameOverride"'
            in (await api.post(f'{pods}?fieldValidation=Strict', pod)).json['message']
        )
        assert (await api.post(pods, pod)).status == 201
        assert (await api.get('/openapi/v3/apis/batch/v1')).json['info']['version'] == '1.33'
    assert asked == {33}


@pytest.mark.parametrize('content', [None, b'', b'\x1f\x8b\x08\x00', b'text'])
async def test_a_server_without_a_sound_schema_file_does_not_start(authority, tmp_path, monkeypatch, content):
    (tmp_path / 'releases').mkdir()
    if content is not None:
        (tmp_path / 'releases' / f'{DEFAULT.release}.json.gz').write_bytes(content)
    monkeypatch.setattr(builtin, 'resources', SimpleNamespace(files=lambda _: tmp_path))
    monkeypatch.setattr(builtin, '_read', builtin._read.__wrapped__)
    with pytest.raises(BadSetting, match='reinstall Kubeling'):
        await run(settings(authority), Env.real(), lambda: pytest.fail('the server reported ready'))
