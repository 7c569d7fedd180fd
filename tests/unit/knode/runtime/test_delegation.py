"""Getting a control group from systemd. The groups are folders here, and the tests play the service manager."""

import os

import pytest

from knode.runtime import delegation

pytestmark = pytest.mark.needs('linux')


@pytest.mark.parametrize(
    ('has_systemd', 'file', 'applies'),
    [(True, 'cgroup.controllers', True), (True, 'memory', False), (False, 'cgroup.controllers', False)],
)
def test_systemd_is_asked_only_where_it_manages_groups_of_version_2(tmp_path, monkeypatch, has_systemd, file, applies):
    (tmp_path / file).touch()
    monkeypatch.setattr(delegation, 'MOUNT', tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(os.path, 'isdir', {'/run/systemd/system': has_systemd}.get)
        assert delegation.applies() == applies


@pytest.mark.parametrize(('nice', 'weights'), [(0, []), (10, ['11']), (-5, ['305'])])
async def test_the_agent_moves_into_a_scope_that_has_the_weight_of_its_nice_value(
    env, tmp_path, monkeypatch, nice, weights
):
    scope = tmp_path / f'{delegation.name_of(tmp_path)}.scope'
    moved_in = scope / delegation.LEAF / 'cgroup.procs'
    asked = []

    def start_scope(*words):
        asked.extend(words)
        moved_in.parent.mkdir(parents=True)
        moved_in.touch()
        (scope / 'cgroup.procs').write_text('7\n')
        return ''

    monkeypatch.setattr(delegation, 'applies', lambda: True)
    monkeypatch.setattr(delegation, '_call', start_scope)
    monkeypatch.setattr(delegation, 'group_of', lambda: scope if asked else tmp_path / 'terminal.scope')
    monkeypatch.setattr(os, 'nice', lambda _: nice)
    await delegation.take(env, tmp_path)
    assert moved_in.read_text() == '7'
    assert [asked[at + 2] for at, word in enumerate(asked) if word == 'CPUWeight'] == weights
