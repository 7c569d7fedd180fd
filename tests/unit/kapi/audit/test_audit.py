"""The audit policy and the audit log's file, without a server."""

import errno
import os
import re
from pathlib import Path
from typing import Any

import orjson
import pytest

from kapi.audit.audit import AuditLog, BadPolicy, LogRotation, Policy, audit_log
from kapi.authn.user import User
from kapi.requestinfo import RequestInfo
from kcore import gostruct
from kcore.features.gates import gates_of

HEAD = 'apiVersion: audit.k8s.io/v1\n'
INFO = RequestInfo('/api/v1/x', 'get', {}, True, plural='pods', namespace='a', name='n', subresource='log')
LIST = RequestInfo('/api/v1/nodes', 'list', {}, True, plural='nodes')
PATH = RequestInfo('/healthz/etcd', 'get', {})
DEPLOYMENT = RequestInfo('/apis/apps/v1/x', 'get', {}, True, 'apps', 'v1', 'a', 'deployments', 'n')


@pytest.mark.parametrize(('rule', 'matched'), [
    ({}, [INFO, LIST, PATH, DEPLOYMENT]),
    ({'users': ['bob']}, []), ({'users': ['eve']}, [INFO, LIST, PATH, DEPLOYMENT]),
    ({'userGroups': ['dev', 'x']}, [INFO, LIST, PATH, DEPLOYMENT]), ({'userGroups': ['x']}, []),
    ({'verbs': ['list']}, [LIST]), ({'namespaces': ['a']}, [INFO, DEPLOYMENT]), ({'namespaces': ['']}, [LIST]),
    ({'nonResourceURLs': ['/healthz*']}, [PATH]), ({'nonResourceURLs': ['*']}, [PATH]),
    ({'nonResourceURLs': ['/healthz']}, []), ({'nonResourceURLs': ['/healthz/etcd']}, [PATH]),
    ({'nonResourceURLs': ['/api/v1/nodes']}, []), ({'nonResourceURLs': ['/livez*']}, []),
    ({'resources': [{'group': ''}]}, [INFO, LIST]), ({'resources': [{'group': 'apps'}]}, [DEPLOYMENT]),
    ({'resources': [{'resources': ['pods']}]}, []), ({'resources': [{'resources': ['pods/log']}]}, [INFO]),
    ({'resources': [{'resources': ['pods/*']}]}, [INFO]), ({'resources': [{'resources': ['*/log']}]}, [INFO]),
    ({'resources': [{'resources': ['*']}]}, [INFO, LIST]), ({'resources': [{'resources': ['nodes/*']}]}, [LIST]),
    ({'resources': [{'resources': ['pods/log'], 'resourceNames': ['n']}]}, [INFO]),
    ({'resources': [{'resources': ['pods/log'], 'resourceNames': ['m']}]}, []),
    ({'resources': [{'group': ''}], 'namespaces': ['b']}, []),
])  # fmt: skip
def test_an_audit_rule_matches_the_same_requests_as_upstream(rule: Any, matched: list[RequestInfo]) -> None:
    policy = gostruct.read(Policy, {'rules': [{'level': 'Request', **rule}]})
    eve = User('eve', ('dev',))
    found = [i for i in (INFO, LIST, PATH, DEPLOYMENT) if policy.decide(i, eve).level != 'None']
    assert found == matched


@pytest.mark.parametrize(('text', 'why'), [
    ('rules: []', 'rules: a policy'), ('', 'rules: a policy'), ('rules: [{level: Loud}]', 'rules[0].level'),
    ('rules: [{level: None, users: admin-bot}]', 'rules[0].users: must be a list'),
    ('rules: [{level: None, resources: [{resources: pods}]}]', 'rules[0].resources[0].resources: must be a list'),
    ('rules: [{level: None, omitManagedFields: "true"}]', 'rules[0].omitManagedFields: must be a boolean'),
    ('rules: [{level: None, resources: [{group: apps/v1}]}]', 'rules[0].resources[0].group'),
    ('kind: Pod\nrules: [{level: None}]', 'kind: Policy expected'),
    ('rules: [{level: None, resource: []}]', 'rules[0].resource: unknown field'),
    ('omitStages: [Never]\nrules: [{level: None}]', 'omitStages: "Never"'),
    ('rules: [{level: None, omitStages: [x]}]', 'rules[0].omitStages: "x"'),
    ("rules: [{level: None, nonResourceURLs: ['/x'], namespaces: [a]}]", 'rules[0].nonResourceURLs: rules cannot'),
    ("rules: [{level: None, nonResourceURLs: ['/a*b']}]", 'rules[0].nonResourceURLs: "/a*b"'),
    ("rules: [{level: None, resources: [{group: '*'}]}]", 'rules[0].resources[0].group'),
    ("rules: [{level: None, resources: [{group: '', resourceNames: [a]}]}]", 'rules[0].resources[0].resourceNames'),
])  # fmt: skip
def test_a_bad_audit_policy_is_refused_with_the_name_of_the_field(
    tmp_path: Path, env: Any, text: str, why: str
) -> None:
    file = tmp_path / 'policy.yaml'
    file.write_text(HEAD + text)
    with pytest.raises(BadPolicy, match=re.escape(why)):
        Policy.load(file, env, gates_of('1.35'))


@pytest.mark.parametrize('head', ['', 'apiVersion: audit.k8s.io/v1beta1\n'])
def test_a_policy_without_its_api_version_is_refused_with_the_file_and_the_remedy(
    tmp_path: Path, env: Any, head: str
) -> None:
    file = tmp_path / 'policy.yaml'
    file.write_text(head + 'kind: Policy\nrules: [{level: Metadata}]')
    with pytest.raises(BadPolicy, match=f'{file}.*the policy needs the line "apiVersion: audit.k8s.io/v1"'):
        Policy.load(file, env)


def test_a_log_without_a_policy_is_refused_with_a_policy_that_works(tmp_path: Path, env: Any) -> None:
    log = tmp_path / 'audit.log'
    with pytest.raises(BadPolicy, match=f'--audit-log-path {log} needs --audit-policy-file') as refusal:
        audit_log(None, log, env, LogRotation(), gates_of('1.35'))
    file = tmp_path / 'policy.yaml'
    file.write_text(str(refusal.value).partition('every request: ')[2])
    assert Policy.load(file, env).decide(INFO, User('u')).level == 'Metadata'


def test_a_rule_may_name_all_groups(tmp_path: Path, env: Any) -> None:
    file = tmp_path / 'policy.yaml'
    file.write_text(HEAD + "rules: [{level: Request, resources: [{group: '*', resources: [pods/log]}]}]")
    policy = Policy.load(file, env, gates_of('1.36'))
    assert [policy.decide(info, User('u')).level for info in (INFO, LIST)] == ['Request', 'None']


def test_a_full_audit_log_is_rotated_and_keeps_the_configured_backups(tmp_path: Path, env: Any) -> None:
    path = tmp_path / 'audit.log'
    log = AuditLog(Policy(), path, env, LogRotation(400, 2))
    for n in range(20):
        log.write('ResponseComplete', {'n': n, 'pad': 'x' * 100})
    log.close()
    names = sorted(p.name for p in tmp_path.iterdir())
    assert names[-2:] == ['audit.log.1', 'audit.log.2']
    kept = [
        orjson.loads(line)['n']
        for name in ('audit.log.2', 'audit.log.1', 'audit.log')
        if (tmp_path / name).exists()
        for line in (tmp_path / name).read_bytes().splitlines()
    ]
    assert kept == list(range(20 - len(kept), 20))


def test_zero_backups_keep_every_audit_log(tmp_path: Path, env: Any) -> None:
    log = AuditLog(Policy(), tmp_path / 'audit.log', env, LogRotation(1, 0))
    for n in range(4):
        log.write('ResponseComplete', {'n': n})
    kept = {path.name: orjson.loads(path.read_bytes())['n'] for path in tmp_path.glob('audit.log*')}
    assert kept == {'audit.log.4': 0, 'audit.log.3': 1, 'audit.log.2': 2, 'audit.log.1': 3}


def test_a_dash_as_the_path_is_standard_output(tmp_path: Path, env: Any, capfd: Any, monkeypatch: Any) -> None:
    monkeypatch.chdir(tmp_path)
    log = AuditLog(Policy(), Path('-'), env, LogRotation(1, 1))
    for n in range(2):
        log.write('ResponseComplete', {'n': n})
    log.close()
    assert [orjson.loads(line)['n'] for line in capfd.readouterr().out.splitlines()] == [0, 1]


def test_a_full_disk_tears_one_audit_line_and_the_next_line_is_whole(
    tmp_path: Path, env: Any, monkeypatch: Any
) -> None:
    path = tmp_path / 'audit.log'
    log = AuditLog(Policy(), path, env, LogRotation())
    log.write('ResponseComplete', {'n': 1})
    write = os.write
    room = [10]

    def full(fd: int, data: Any) -> int:
        if not room:
            raise OSError(errno.ENOSPC, 'No space left on device')
        return write(fd, data[: room.pop()])

    monkeypatch.setattr(os, 'write', full)
    log.write('ResponseComplete', {'n': 2})
    log.write('ResponseComplete', {'n': 3})
    monkeypatch.setattr(os, 'write', write)
    log.write('ResponseComplete', {'n': 4})
    log.close()
    first, torn, last = path.read_bytes().splitlines()
    assert (orjson.loads(first)['n'], orjson.loads(last)['n'], len(torn)) == (1, 4, 10)
