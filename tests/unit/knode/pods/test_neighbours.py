"""Which of a machine's nodes evicts a pod when all of them see the same shortage."""

import os
from types import SimpleNamespace

import pytest

from knode.pods.checkpoint import CHECKPOINT_FILE
from knode.pods.eviction.neighbours import should_go_first
from knode.pods.eviction.plan import Used

POD = {'spec': {'volumes': [{'name': 'ram', 'emptyDir': {'medium': 'Memory'}}, {'name': 'disk', 'emptyDir': {}}]}}


@pytest.mark.parametrize(
    ('signal', 'least', 'used', 'larger', 'defers'),
    [
        ('memory.available', 100, Used(POD, memory={'c': 39}), 'other', True),
        ('memory.available', 100, Used(POD, memory={'c': 40}), 'other', False),
        ('memory.available', 100, Used(POD), None, False),
        ('memory.available', 1000, Used(POD), 'other', False),
        ('nodefs.available', 100, Used(POD, disk={'c': 20}, volumes={'ram': 20}), 'own', True),
        ('nodefs.available', 100, Used(POD, disk={'c': 20}, volumes={'disk': 20}), 'own', False),
        ('nodefs.available', 100, Used(POD, disk={'c': 40}), 'other', True),
    ],
)
def test_a_node_defers_if_its_pods_cannot_make_up_the_shortage_or_another_has_a_larger_one(
    tmp_path, *, signal, least, used, larger, defers
):
    """60 of 1,000 are available. larger: the node whose pod has more files; None if there is only our own."""
    for node in ('own', 'other') if larger else ('own',):
        (tmp_path / node / 'pods/u').mkdir(parents=True)
        (tmp_path / node / 'pods/u' / CHECKPOINT_FILE).write_bytes(os.urandom(1 << 16 if node == larger else 1))
    threshold = SimpleNamespace(signal=signal, least=SimpleNamespace(of=lambda capacity: least))
    assert should_go_first(tmp_path / 'own', threshold, SimpleNamespace(capacity=1000, available=60), [used]) == defers
