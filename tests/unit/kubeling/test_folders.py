"""Which folders of earlier test runs a new run removes."""

import os
import tempfile
from pathlib import Path

import pytest

from kubeling import folders


@pytest.fixture
def abandoned(tmp_path, monkeypatch):
    """The folder of a killed run, in the place where new folders are made."""
    monkeypatch.setattr(
        folders, 'temporary_directory', lambda: Path(tempfile.mkdtemp(prefix='kubeling-', dir=tmp_path))
    )
    (tmp_path / 'kubeling-old').mkdir()
    (tmp_path / 'kubeling-old/held-by-a-test').touch()
    return tmp_path / 'kubeling-old'


def test_an_abandoned_folder_goes_at_once_and_the_new_one_at_the_end(abandoned, tmp_path):
    with folders.test_folder() as folder:
        assert [*tmp_path.iterdir()] == [folder]
    assert [*tmp_path.iterdir()] == []


def test_the_folder_of_another_user_stays(abandoned, monkeypatch):
    monkeypatch.setattr(os, 'getuid', lambda: abandoned.stat().st_uid + 1)
    with folders.test_folder():
        assert (abandoned / 'held-by-a-test').exists()


def test_a_link_to_a_folder_is_not_followed(abandoned, tmp_path):
    abandoned.symlink_to(abandoned.rename(tmp_path / 'elsewhere'))
    with folders.test_folder():
        assert (abandoned / 'held-by-a-test').exists()
