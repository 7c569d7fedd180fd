"""The values of the pytest plugin's options."""

import argparse
import os
from unittest.mock import Mock

import pytest

from kcore.features.table import RELEASES
from kubeling import pytest_plugin
from kubeling.pytest_plugin import releases


def test_each_release_is_taken_once_and_an_unknown_one_is_refused():
    assert releases('1.35,1.34,1.35') == ('1.35', '1.34')
    assert len(releases('all')) == len(RELEASES)
    with pytest.raises(argparse.ArgumentTypeError):
        releases('1.34,0.1')


def test_the_leave_for_host_programs_reaches_all_clusters_until_pytest_ends(monkeypatch):
    monkeypatch.delenv('KUBELING_MACHINE_PROGRAMS', raising=False)
    monkeypatch.setattr(pytest_plugin, 'SEEDS', Mock())
    monkeypatch.setattr(pytest_plugin, '_NEW_ENOUGH', False)
    config = Mock(getoption={'kubeling_machine_programs': 'allow'}.get)
    pytest_plugin.pytest_configure(config)
    given = os.environ.get('KUBELING_MACHINE_PROGRAMS')
    for call in config.add_cleanup.call_args_list:
        call.args[0]()
    assert (given, os.environ.get('KUBELING_MACHINE_PROGRAMS')) == ('allow', None)
