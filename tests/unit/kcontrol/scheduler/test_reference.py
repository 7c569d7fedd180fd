"""The scheduler against a slow reference: feasible nodes, scores, choices, victims, and that no hint is missing."""

import pytest

from kcontrol.scheduler import table, tally
from kcontrol.scheduler.plugins import DEFAULT_PROFILE
from tests.support.kcontrol.scheduler.reference.compare import compare

NOT_MODELLED = {
    'rejected by DynamicResources',
    'ranked by DynamicResources',
    'rejected by NodeDeclaredFeatures',
    'ranked by VolumeBinding',
}
"""These have their own tests, in test_devices.py and test_releases.py."""


@pytest.mark.parametrize('cramped', [False, True])
def test_decisions_agree_with_the_reference_and_no_schedulable_pod_stays_parked(cramped, monkeypatch):
    if cramped:
        monkeypatch.setattr(tally, 'TALLIES_MAX', 2)
        monkeypatch.setattr(tally, 'VIEWS_MAX', 1)
        monkeypatch.setattr(table, 'FEW_LOADS', 0)
    seen = compare(100, first=100 * cramped)
    situations = ['bound', 'bound after waiting', 'preempted', 'unschedulable', 'parked']
    situations += [f'rejected by {name}' for name in DEFAULT_PROFILE.filters]
    situations += [f'ranked by {plugin.name}' for plugin in DEFAULT_PROFILE.scorers]
    assert {situation for situation in situations if seen[situation] < 3} == NOT_MODELLED
