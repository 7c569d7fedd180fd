"""The record that a hand-made volume gets when its cluster comes to the machine with the store `new`."""

from pathlib import Path

import pytest

from kcore.contracts.holders import holder_of
from kubeling.cluster.holdings import Holdings, machine_path
from kubeling.cluster.settings.model import ClusterSettings
from tests.support.kubeling.cluster.archives.hand_made import node, pod, volume

PRIVATE = ClusterSettings(pod_network='private', mounts=('/home/me:/src', '/disk:/src/big'))
NODES = [node('node-1'), node('node-2'), node('far', 'there', 'node-1')]


def record(persistent, *pods, has_looked=True):
    """/both has come from two nodes, /second from node-2, and /far from the other machine."""
    folders = {'node-1': 'node-1', 'node-2': 'node-2', 'deleted': 'node-3'}
    holdings = Holdings('new', 'here', folders, [PRIVATE], has_looked=lambda *_: has_looked)
    found = {'node-1': {'/both': []}, 'node-2': {'/both': [], '/second': []}, 'node-3': {'/third': []}}
    holdings.add('here', found, {name: name for name in found})
    holdings.add('there', {'node-1': {'/far': []}}, {'node-1': 'node-201'})
    has_come = holdings.follow([persistent], NODES, pods).get('v', False)
    return str(holder_of(persistent) or ''), has_come


@pytest.mark.parametrize(
    ('persistent', 'pods', 'expected'),
    [
        (volume('v', '/both', 'here/node-2'), [], ('new/node-2', True)),
        (volume('v', '/far/', 'there/node-1'), [], ('new/node-201', True)),
        (volume('v', '/both', 'there/node-1'), [], ('there/node-1', False)),
        (volume('v', '/lost', 'here/node-2'), [], ('new/node-2', False)),
        (volume('v', '/src/x', 'here'), [], ('new', False)),
        (volume('v', '/second', '*'), [], ('*', True)),
        (volume('v', '/both', '*', on='node-2'), [], ('new/node-2', True)),
        (volume('v', '/second'), [], ('new/node-2', True)),
        (volume('v', '/both', on='node-2'), [], ('new/node-2', True)),
        (volume('v', '/third', on='deleted'), [], ('new/node-3', True)),
        (volume('v', '/both'), [pod('v', 'node-2')], ('new/node-2', True)),
        (volume('v', '/both'), [pod('v', 'node-1'), pod('v', 'node-2')], ('', False)),
        (volume('v', '/second', on='node-1'), [], ('', False)),
        (volume('v', '/unused'), [], ('', False)),
    ],
)
def test_a_record_follows_its_data(persistent, pods, expected):
    assert record(persistent, *pods) == expected


@pytest.mark.parametrize(
    ('persistent', 'pods', 'expected'),
    [
        (volume('v', '/data'), [], 'new/node-1'),
        (volume('v', '/data'), [pod('v', 'far')], 'there/node-1'),
        (volume('v', '/data', on='node-2'), [], 'new/node-2'),
        (volume('v', '/src/x'), [], 'new'),
        (volume('v', '/data', phase='Available'), [], ''),
        (volume('v', '/var/log'), [], ''),
    ],
)
def test_a_bound_volume_whose_data_were_not_read_gets_a_record_so_that_its_pods_wait(persistent, pods, expected):
    assert record(persistent, *pods, has_looked=False) == (expected, False)


def test_a_path_stands_for_the_machines_below_its_innermost_mount():
    found = [machine_path(PRIVATE, path) for path in ('/src/big/a', '/src/a', '/srcs')]
    assert found == [Path('/disk/a'), Path('/home/me/a'), None]
    assert machine_path(ClusterSettings(), '/srcs') == Path('/srcs')
