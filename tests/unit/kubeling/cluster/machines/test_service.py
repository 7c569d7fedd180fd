"""`kctl server install` beside a pretend systemd: what the unit keeps, and whether it came up."""

import ast
import os
import subprocess
from pathlib import Path

import pytest

from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import service
from kubeling.cluster.settings.layout import MachineLayout
from tests.support.paths import ROOT

SOURCES = (
    'kapi',
    'kclient',
    'kcontrol',
    'kcore',
    'kingress',
    'knode',
    'kstore',
    'kubeling/cluster/machines',
    'kubeling/cluster',
    'kubeling/cluster/archives/backup',
)
DISMISSED = {
    'set by the unit or by systemd': 'PATH HOME XDG_CONFIG_HOME XDG_RUNTIME_DIR SYSTEMD_EXEC_PID NOTIFY_SOCKET',
    'read by stand-ins': 'WEB_ROOT POD_IP POD_IPS ECHO_TEXT PORT',
    'read inside pods': 'HOSTNAME KUBERNETES_SERVICE_HOST KUBERNETES_SERVICE_PORT',
    'read by commands, not by a running machine': 'KUBECONFIG XDG_CONFIG_DIRS SUDO_UID',
    'would undo an upgrade': 'PYTHONPATH',
}


@pytest.fixture
def install(tmp_path, monkeypatch):
    """A function that installs the unit.

    It takes what `systemctl show` prints, the status of `systemd-run`, and the check from which on the machine runs.
    """
    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path))
    monkeypatch.setattr(service, 'BOOTED', tmp_path)
    for name in ('SETTLED_S', 'POLL_S'):
        monkeypatch.setattr(service, name, 0.01, raising=False)

    def run(shown='SubState=running\nExecMainStatus=0\n', status=0, runs_from=1):
        def systemd(argv, **_):
            return subprocess.CompletedProcess(argv, status if argv[0] == 'systemd-run' else 0, shown, '')

        looks = iter(range(10**6))
        monkeypatch.setattr(subprocess, 'run', systemd)
        monkeypatch.setattr(service.supervisors, 'of', lambda *_: next(looks) >= runs_from)
        return service.install(MachineLayout(tmp_path, machine='a', uid='1', ip='10.0.0.1'), Env.real(), user=True)

    return run


def names_read():
    for path in (path for folder in SOURCES for path in (ROOT / folder).rglob('*.py')):
        text = path.read_text()
        for node in ast.walk(ast.parse(text if 'os.environ' in text or 'getenv' in text else '')):
            match node:
                case (
                    ast.Call(func=reader, args=[ast.Constant(str(name)), *_])
                    | ast.Subscript(value=reader, slice=ast.Constant(str(name)), ctx=ast.Load())
                    | ast.Compare(left=ast.Constant(str(name)), comparators=[reader])
                ) if ast.unparse(reader) in ('os.environ.get', 'os.getenv', 'os.environ'):
                    yield name


def test_the_unit_keeps_every_variable_that_a_component_reads(install, tmp_path, monkeypatch):
    wanted = {*names_read()} - {name for names in DISMISSED.values() for name in names.split()}
    assert 'DOCKER_CONFIG' in wanted
    wanted |= {'SSL_CERT_FILE', 'SSL_CERT_DIR', 'all_proxy', 'PIP_INDEX_URL', 'KINGRESS_X', 'KCOORDINATOR_X', 'knode_x'}
    with monkeypatch.context() as shell:
        shell.setattr(os, 'environ', dict.fromkeys((*wanted, 'KUBELING_TOKEN', 'SSH_AUTH_SOCK'), 'x'))
        os.environ['XDG_CONFIG_HOME'] = str(tmp_path)
        install()
    assert set((tmp_path / 'systemd/user/kubeling.env').read_text().split()) == {f'{name}="x"' for name in wanted}
    assert f'WorkingDirectory=-{Path.cwd()}\n' in (tmp_path / 'systemd/user' / service.NAME).read_text()


@pytest.mark.parametrize(
    ('systemd', 'why'),
    [
        ({'shown': 'SubState=auto-restart\nExecMainStatus=203\n', 'runs_from': 10**6}, r'(?s)203/EXEC.*semanage'),
        ({'shown': 'SubState=auto-restart\nExecMainStatus=1\n'}, 'ended with status 1; see `journalctl --user'),
        ({'status': 203, 'runs_from': 0}, r'(?s)203/EXEC.*semanage'),
    ],
)
def test_a_unit_that_does_not_come_up_is_an_error(install, systemd, why):
    with pytest.raises(ClusterError, match=why):
        install(**systemd)
