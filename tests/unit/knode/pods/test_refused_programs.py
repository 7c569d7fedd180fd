"""On a node that refuses programs of the machine, an image's name gives a pod nothing of the machine."""

import pytest

from kcore.contracts.programs import HELLO
from knode.pods.isolation import wants_own_ipc, wants_own_network
from knode.standins import hello


@pytest.mark.parametrize('image', [HELLO, 'host:/bin/sh'])
@pytest.mark.parametrize(
    ('programs', 'source', 'is_apart'), [('refuse', 'api', True), ('refuse', 'file', False), ('allow', 'api', False)]
)
def test_only_a_pod_that_may_run_such_a_program_shares_the_network_and_ipc(image, programs, source, is_apart):
    spec = {'initContainers': [{'name': 'i', 'image': image}], 'containers': [{'name': 'c', 'image': 'app'}]}
    pod = {'metadata': {'annotations': {'kubernetes.io/config.source': source}}, 'spec': spec}
    assert wants_own_network(pod, 'auto', programs) == is_apart
    assert wants_own_ipc(pod, programs) == is_apart


def test_the_example_fails_for_a_wrong_port_as_the_first_tutorial_shows(monkeypatch, capsys):
    monkeypatch.setenv('PORT', 'eighty')
    assert hello.main() == 2
    assert capsys.readouterr().err == 'PORT must be a number, not "eighty"\n'
