"""Calls `kctl docker` in the test's process."""

import io
import shlex

import pytest

from kctl.main import main
from kubeling.cluster.compat.docker import registries
from tests.support.kubeling.kind import ENV
from tests.support.registry.archives import docker_save
from tests.support.registry.content import Entry, tar


@pytest.fixture
def docker(kind, tmp_path, monkeypatch, capsys):
    """Runs a command beside the image `app:1` and the stopped cluster `one`, and returns its output."""
    for name in ('DOCKER_CONFIG', 'DOCKER_DEFAULT_PLATFORM', 'XDG_CACHE_HOME', 'KUBELING_BUILD_CACHE'):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr('kubeling.build.remote.Remote.__post_init__', lambda self: None)  # it takes over the log

    def run(line: str, code: int = 0, stdin: str = '', verb: str = 'docker'):
        monkeypatch.setattr('sys.stdin', io.TextIOWrapper(io.BytesIO(stdin.encode())))
        actual = main([verb, *shlex.split(line)])
        output = capsys.readouterr()
        assert actual == code, output
        return output

    (tmp_path / 'app.tar').write_bytes(tar(docker_save(['app:1'], [[Entry('a')]], Labels={'tier': 'web'})))
    assert run('load -i app.tar').out == 'Loaded image: app:1\n'
    yield run
    for registry in registries.every(ENV):
        registry.stop(ENV)
