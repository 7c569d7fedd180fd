"""Readers of directories, while a program removes what they have just listed."""

import os
import shutil
from pathlib import Path

import pytest

from tests.lab.live_files import open_files, paths_below, paths_matching, stats_of


@pytest.fixture
def pods(tmp_path, monkeypatch):
    """A directory with two pods. That of the pod `gone` is removed just before it is read."""
    for name in ('gone', 'stays'):
        (tmp_path / name).mkdir()
        (tmp_path / name / '.a.sock').touch()
    scandir = os.scandir

    def scan_after_the_removal(path):
        if path in (tmp_path / 'gone', str(tmp_path / 'gone')):
            shutil.rmtree(path)
        return scandir(path)

    monkeypatch.setattr(os, 'scandir', scan_after_the_removal)
    return tmp_path


def test_a_pattern_matches_the_files_of_the_directories_that_stay(pods):
    assert paths_matching(pods, '*/*.sock') == [pods / 'stays/.a.sock']


def test_only_the_paths_that_stay_have_stats(pods):
    assert list(stats_of(paths_below(pods))) == [pods / 'stays', pods / 'stays/.a.sock']


@pytest.mark.needs('linux')
def test_a_descriptor_that_is_closed_after_the_listing_is_left_out():
    """The listing of a process's own descriptors includes that of the directory, which is closed afterwards."""
    with Path(__file__).open('rb'):
        assert os.path.realpath(__file__) in open_files(os.getpid())
