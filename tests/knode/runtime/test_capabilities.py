"""The table of what a machine gives containers, and the command that would change it."""

from __future__ import annotations

import pytest

from knode.node.linux.userns import Ids
from knode.runtime import capabilities
from knode.runtime.capabilities import table
from knode.runtime.driver import Capabilities

NO_NAMESPACE = dict.fromkeys(('mounts', 'pids', 'network'), 'no user namespace')


class Settings:
    """A fake disk with the given files of /proc/sys."""

    def __init__(self, **given):
        self.given = {name.replace('__', '/'): value for name, value in given.items()}

    def read(self, path):
        name = str(path).removeprefix('/proc/sys/')
        if name not in self.given:
            raise FileNotFoundError(path)
        return f'{self.given[name]}\n'.encode()


def rows(ids, refusals=(), **settings):
    can = Capabilities(ids=ids, refusals=dict(refusals))
    found = table(can, can.refusals.get('mounts', ''), Settings(**settings))
    return {row.what: (row.have, row.remedy) for row in found}


@pytest.fixture(autouse=True)
def user(monkeypatch):
    """Replace the id and the name of the user who runs the tests by those of an ordinary one."""
    monkeypatch.setattr('os.geteuid', lambda: 1000)
    monkeypatch.setattr(capabilities, '_name_of_user', lambda: 'ann')


@pytest.mark.parametrize(
    ('settings', 'remedy'),
    [
        ({'user__max_user_namespaces': '0'}, 'sysctl -w user.max_user_namespaces=15000'),
        ({'kernel__apparmor_restrict_unprivileged_userns': '1'},
         'sysctl -w kernel.apparmor_restrict_unprivileged_userns=0'),
        ({'user__max_user_namespaces': '100'}, ''),
    ],
)  # fmt: skip
def test_a_machine_without_user_namespaces_names_the_setting_that_forbids_them(settings, remedy):
    found = rows(None, NO_NAMESPACE, **settings)
    assert found['images'] == ('stand-ins only (no user namespace)', remedy)
    assert found['network'] == ("the machine's (no user namespace)", remedy)


@pytest.mark.parametrize(
    ('tool', 'ranges', 'remedy'),
    [
        (None, [], 'apt install uidmap'),
        ('/usr/bin/newuidmap', [], 'usermod --add-subuids 100000-165535 --add-subgids 100000-165535 ann'),
        ('/usr/bin/newuidmap', [(100000, 65536)], ''),
    ],
)
def test_a_user_with_a_single_id_is_shown_the_command_that_gives_more(monkeypatch, tool, ranges, remedy):
    monkeypatch.setattr('shutil.which', lambda name: tool)
    monkeypatch.setattr(capabilities, 'subordinate', lambda path: ranges)
    assert rows(Ids.SINGLE)['users'] == ('one for each container', remedy)
    assert rows(Ids.RANGE)['users'] == ('65536 for each container', '')


def test_low_ports_are_listed_only_while_the_kernel_restricts_them():
    assert rows(Ids.RANGE, net__ipv4__ip_unprivileged_port_start='1024')['ports'][1].endswith('port_start=0')
    assert 'ports' not in rows(Ids.RANGE, net__ipv4__ip_unprivileged_port_start='0')
