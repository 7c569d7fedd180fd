"""The files that a build reads beside its context."""

import pytest

from kubeling.build import contexts
from kubeling.build.errors import BuildError


def test_a_file_is_read_up_to_its_limit(tmp_path):
    file = tmp_path / 'Dockerfile'
    file.write_bytes(b'four')
    assert contexts.read(str(file), 4) == b'four'
    with pytest.raises(BuildError, match='Dockerfile'):
        contexts.read(str(file), 3)
