"""What `kctl server` and `kctl agent` do with each kind of data directory."""

from datetime import date
from pathlib import Path

import pytest

from kubeling.cluster.machines import decision as d
from kubeling.cluster.machines.retirement import REMOVED
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.overrides import override

LOCAL = Layout(Path('/data'))
SERVER = MachineLayout(Path('/data'), machine='a', uid='1', ip='10.0.0.1')
AGENT = SERVER.changed(override(apis=0, stores=0))
HEARD = d.Heard(('10.0.0.2', 6443))
LOCKED_OUT = d.Heard(lockout='new keys')
DAY = date(2030, 1, 2)
LEFT_BEHIND = 'the cluster was recovered'
COMMANDS = {
    'server': d.Asked(server=True),
    'server --join': d.Asked(server=True, urls=('https://b',)),
    'server --recover': d.Asked(server=True, recover=True),
    'agent': d.Asked(server=False),
    'agent --server': d.Asked(server=False, urls=('https://b',)),
    'agent --server --token': d.Asked(server=False, urls=('https://b',), has_token=True),
}


@pytest.mark.parametrize(
    ('found', 'command', 'expected'),
    [
        (d.NoLayout(LOCAL), 'server', d.Create()),
        (d.NoLayout(LOCAL), 'server --join', d.Join(LOCAL)),
        (d.NoLayout(LOCAL), 'agent --server', d.Join(LOCAL)),
        (d.NoLayout(LOCAL), 'server --recover', 'no server to recover'),
        (d.NoLayout(LOCAL, 'has store-1'), 'server', 'has store-1'),
        (d.NoLayout(LOCAL, 'has store-1'), 'server --join', 'has store-1'),
        (d.NoLayout(LOCAL, 'has store-1', was_machine=True), 'server', 'has store-1'),
        (d.NoLayout(LOCAL, 'has store-1', was_machine=True), 'server --join', d.Join(LOCAL, only_its_own=True)),
        (d.LocalCluster(LOCAL), 'server', d.TakeOver(LOCAL)),
        (d.LocalCluster(LOCAL), 'server --join', 'a cluster of its own'),
        (d.LocalCluster(LOCAL), 'server --recover', 'no server to recover'),
        (d.Machine(SERVER), 'server', d.AskServers(SERVER)),
        (d.Machine(SERVER), 'server --join', d.AskServers(SERVER)),
        (d.Machine(SERVER), 'server --recover', d.Recover(SERVER)),
        (d.Machine(SERVER), 'agent --server', 'belongs to `kctl server`'),
        (d.Machine(AGENT), 'server --recover', 'belongs to `kctl agent`'),
        (d.Machine(SERVER, heard=d.Heard()), 'server', d.Restart(SERVER, d.Heard())),
        (d.Machine(SERVER, heard=HEARD), 'server --join', d.Restart(SERVER, HEARD)),
        (d.Machine(SERVER, heard=d.Heard(changes_sides=True)), 'server --join', d.Join(SERVER)),
        (d.Machine(AGENT, uncertified_on=DAY), 'agent', d.AskServers(AGENT)),
        (d.Machine(AGENT, uncertified_on=DAY, heard=HEARD), 'agent', 'by the clock of this machine (2030-01-02)'),
        (d.Machine(AGENT, uncertified_on=DAY, heard=HEARD), 'agent --server', d.Join(AGENT)),
        (d.Machine(AGENT, heard=HEARD), 'agent --server --token', d.Restart(AGENT, HEARD)),
        (d.Machine(AGENT, heard=LOCKED_OUT), 'agent --server', d.Restart(AGENT, LOCKED_OUT)),
        (d.Machine(AGENT, heard=LOCKED_OUT), 'agent --server --token', d.Join(AGENT, only_its_own=True)),
        (d.Machine(SERVER, heard=LOCKED_OUT), 'server --join', d.Join(SERVER, only_its_own=True)),
        (d.Machine(AGENT, REMOVED, DAY, HEARD), 'agent', d.StayRetired(AGENT)),
        (d.Machine(SERVER, REMOVED), 'server --recover', d.StayRetired(SERVER)),
        (d.Machine(SERVER, REMOVED), 'agent --server', d.Join(SERVER)),
        (
            d.Machine(SERVER.changed(override(storage='etcd://a', network='vxlan')), REMOVED),
            'server --join',
            d.Join(SERVER),
        ),
        (d.Machine(SERVER, LEFT_BEHIND), 'server', d.StayRetired(SERVER)),
        (d.Machine(SERVER, LEFT_BEHIND), 'server --recover', d.Recover(SERVER)),
    ],
)
def test_the_directory_and_the_command_decide_the_kind_of_start(found, command, expected):
    decided = d.decide(found, COMMANDS[command])
    if isinstance(expected, str):
        assert expected in decided.why
    else:
        assert decided == expected
