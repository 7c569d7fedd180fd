"""What is left of a throwaway cluster whose keeper has died."""

import os

import pytest

from kubeling import throwaway
from kubeling.cluster.settings.overrides import override

LOGS = {'api-1.log': 'served', 'store-1.log': 'stored'}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """The directory of a cluster. Its keeper is never started."""
    made = tmp_path / 'cluster'
    made.mkdir()
    monkeypatch.setattr(throwaway, 'temporary_directory', lambda: made)
    monkeypatch.setattr(os, 'fork', lambda: 2**30)
    monkeypatch.setattr(os, 'waitpid', lambda pid, _: (pid, 0))
    return made


@pytest.mark.parametrize(('written', 'is_asked', 'kept'), [(LOGS, True, LOGS), (LOGS, False, {}), ({}, True, {})])
def test_the_directory_goes_and_its_logs_are_kept_on_request(folder, tmp_path, capsys, *, written, is_asked, kept):
    logs = tmp_path / 'kept'
    logs.mkdir()
    with throwaway.Throwaway(simulated=True, given=override(), logs=logs if is_asked else None):
        for name, text in written.items():
            (folder / 'logs').mkdir(exist_ok=True)
            (folder / 'logs' / name).write_text(text)
    assert {log.name: log.read_text() for log in logs.iterdir()} == kept
    assert not folder.exists()
    assert capsys.readouterr().err == ''


def test_the_directory_goes_also_if_its_logs_cannot_be_copied(folder, tmp_path, capsys):
    with throwaway.Throwaway(simulated=True, given=override(), logs=tmp_path / 'absent/logs'):
        (folder / 'logs').mkdir()
        (folder / 'logs/api-1.log').touch()
    assert not folder.exists()
    assert capsys.readouterr().err.startswith('kubeling: [Errno 2] No such file or directory')
