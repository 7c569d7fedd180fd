"""The failures of a build's child processes."""

import errno

import pytest

from kubeling.build.errors import BuildError, is_disk_full
from kubeling.build.forks import forked


@pytest.mark.parametrize(('number', 'is_full'), [(errno.ENOSPC, True), (errno.ENOENT, False)])
def test_a_full_disk_in_a_child_is_known_by_its_error_number(number: int, is_full: bool):
    def write() -> None:
        raise OSError(number, 'any text', 'no space left')

    with pytest.raises(BuildError) as raised:
        forked(write)
    assert is_disk_full(raised.value) is is_full
