"""The errors of files that a command line names."""

import io
import sys

import pytest

from kclient.blocking.errors import CommandError
from kubeling.files import read_argument_file, read_input


def test_a_missing_file_is_reported_in_the_words_of_kubectl(tmp_path):
    with pytest.raises(CommandError) as raised:
        read_argument_file(tmp_path / 'absent')
    assert str(raised.value) == f'error reading {tmp_path}/absent: no such file or directory'


def test_standard_input_is_read_up_to_its_limit(monkeypatch):
    monkeypatch.setattr(sys, 'stdin', io.TextIOWrapper(io.BytesIO(b'four')))
    assert read_input(4) == b'four'
    sys.stdin.seek(0)
    with pytest.raises(CommandError, match=r'^error reading standard input: '):
        read_input(3)
