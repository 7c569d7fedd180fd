"""Gates by release and flag, the form in which they travel, and the rules of a change."""

import pytest

from kcore.bad_setting import BadSetting
from kcore.features.choice import INHERITED_RELEASE, ReleaseChoice, RequestedChoice, parse
from kcore.features.gates import DEFAULT, gates_of, parse_announced_gates
from kubeling.cluster.compat import nearest


@pytest.mark.parametrize(
    ('release', 'settings', 'is_open'),
    [
        ('1.33', [], False),
        ('v1.34.2', [], True),
        ('', [], True),
        ('1.33', ['PodLevelResources=T'], True),
        ('1.34', ['PodLevelResources=true', ' PodLevelResources = 0 '], False),
    ],
)
def test_a_gate_has_the_default_of_its_release_unless_the_flag_changes_it(release, settings, is_open):
    gates = gates_of(release, settings)
    assert gates.is_enabled('PodLevelResources') is is_open
    assert parse_announced_gates(gates.text) is gates


@pytest.mark.parametrize(
    ('release', 'setting', 'why'),
    [
        ('1.32', '', 'serves Kubernetes 1.33 to'),
        ('latest', '', 'not "latest"'),
        ('1.35', 'Teleport=true', 'no gate "Teleport"'),
        ('1.35', 'empty creationTimestamp is omitted=false', 'no gate'),
        ('1.35', 'ContainerStopSignals=true', 'ContainerStopSignals is always off'),
        ('1.37', 'HPAConfigurableTolerance=false', 'HPAConfigurableTolerance is always on'),
        ('1.35', 'PodLevelResources=maybe', 'write PodLevelResources=true'),
    ],
)
def test_what_is_not_implemented_is_refused_by_name(release, setting, why):
    with pytest.raises(BadSetting, match=why):
        gates_of(release, [setting])


def test_a_component_takes_what_it_knows_of_a_later_or_an_earlier_servers_gates():
    assert parse_announced_gates('') is parse_announced_gates('nonsense,,=') is gates_of('1.33')
    assert parse_announced_gates('1.99,Teleport=true') is DEFAULT
    assert parse_announced_gates('1.34,Teleport=true,PodLevelResources=false').changed == {'PodLevelResources'}


def test_a_request_changes_only_what_it_names():
    chosen = ReleaseChoice.of(RequestedChoice('v1.33.4', ('PodLevelResources=false',), ('batch/v1=false',)))
    moved = chosen.after(RequestedChoice('1.35'))
    assert moved == ReleaseChoice('1.35', ('PodLevelResources=false',), ('batch/v1=false',), is_exact=True)
    assert not moved.gates.is_enabled('PodLevelResources')
    assert moved.after(RequestedChoice(feature_gates=())) == ReleaseChoice(
        '1.35', (), ('batch/v1=false',), is_exact=True
    )
    assert ReleaseChoice.of(RequestedChoice()).gates is DEFAULT
    assert INHERITED_RELEASE.after(RequestedChoice('1.34')).is_inherited


def test_a_move_down_and_a_move_to_a_release_that_locks_a_chosen_gate_are_refused():
    chosen = ReleaseChoice('1.35', ('HPAConfigurableTolerance=false',))
    with pytest.raises(BadSetting, match=r'at 1\.35 and cannot move down to 1\.34'):
        chosen.after(RequestedChoice('1.34'))
    with pytest.raises(BadSetting, match='The cluster has HPAConfigurableTolerance=false'):
        chosen.after(RequestedChoice('1.37'))


@pytest.mark.parametrize('given', [{'release': 1.35}, {'feature_gates': 'a=true'}, {'runtime_config': [1]}])
def test_a_request_with_a_value_of_the_wrong_type_is_refused(given):
    with pytest.raises(ValueError, match='wrong type'):
        parse(RequestedChoice, given)


def test_a_gate_is_refused_once_kubernetes_has_removed_it():
    gates = ('SidecarContainers=true', 'EnvFiles=true')
    before = ReleaseChoice.of(RequestedChoice('1.36', gates))
    for refused in (
        lambda: ReleaseChoice.of(RequestedChoice('1.37', gates)),
        lambda: ReleaseChoice('1.37').after(RequestedChoice(feature_gates=gates)),
        lambda: before.after(RequestedChoice('1.37')),
        lambda: nearest.choice('1.37', gates, [], print),
    ):
        with pytest.raises(BadSetting, match=r'Kubernetes 1\.37 has removed the gate SidecarContainers'):
            refused()


def test_a_cluster_that_has_stored_a_removed_gate_starts_with_the_same_flags():
    stored = ReleaseChoice('1.37', ('SidecarContainers=true',))
    assert stored.after(RequestedChoice('1.37', stored.feature_gates)) == stored
