"""`kind load docker-image` with a script in place of Docker."""

import pytest

from kclient.blocking.errors import CommandError
from kubeling.cluster.compat.kind import images

ENGINE = """#!/bin/sh
case "$*" in
    'image inspect app:1') ;;
    'save -o '*' app:1') echo archive > "$3" ;;
    *) echo 'no such image' >&2; exit 1 ;;
esac
"""


def test_an_engine_saves_an_image_that_it_has_and_says_why_it_saves_no_other(tmp_path, monkeypatch):
    (tmp_path / 'podman').write_text(ENGINE)
    (tmp_path / 'podman').chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path))
    assert images.engine_with('app:1') == 'podman'
    assert images.engine_with('app:2') is None
    images.save('podman', 'app:1', tmp_path / 'app.tar')
    assert (tmp_path / 'app.tar').read_text() == 'archive\n'
    with pytest.raises(CommandError, match='`podman save app:2` failed: no such image'):
        images.save('podman', 'app:2', tmp_path / 'app.tar')
