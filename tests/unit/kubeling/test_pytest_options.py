"""The values of the pytest plugin's options."""

import argparse

import pytest

from kcore.features.table import RELEASES
from kubeling.pytest_plugin import releases


def test_each_release_is_taken_once_and_an_unknown_one_is_refused():
    assert releases('1.35,1.34,1.35') == ('1.35', '1.34')
    assert len(releases('all')) == len(RELEASES)
    with pytest.raises(argparse.ArgumentTypeError):
        releases('1.34,0.1')
