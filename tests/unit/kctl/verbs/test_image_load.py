"""What `kctl image load` takes for its source, and under which name it sends an image."""

import json
import sys
from pathlib import Path

import pytest

from kcore.env import Env
from kctl.main import main
from kctl.verbs.lib.session import Session
from knode.images.reference import parse_reference
from kubeling.build import cache, images

CONFIG = json.dumps({'os': 'linux', 'architecture': 'amd64', 'rootfs': {'type': 'layers', 'diff_ids': []}})


class Api:
    """Has one node, and records the names and the configuration of each image that it gets."""

    def __init__(self):
        self.loaded = []

    def get(self, path):
        return {'items': [{'metadata': {'name': 'n'}, 'status': {'nodeInfo': {'architecture': 'amd64'}}}]}

    def call(self, method, path, *, body):
        return {'missing': []}

    def lines(self, path, params, *, body):
        upload = json.loads(b''.join(body))
        self.loaded.append((upload['names'], upload['config']))
        yield b'{"id": "sha256:0"}'


@pytest.fixture
def api(monkeypatch, tmp_path):
    """The cluster of a user who has built `app:1`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(cache.DIRECTORY_VARIABLE, str(tmp_path / 'cache'))
    with cache.opened(Env.real()) as built:
        images.keep(built, images.Image(CONFIG.encode(), ()), parse_reference('app:1'))
    api = Api()
    monkeypatch.setattr(Session, 'http', api)
    return api


def load(monkeypatch, line, *, is_terminal):
    Path('input').write_text('no archive')
    with Path('input').open() as stdin:
        monkeypatch.setattr(stdin, 'isatty', lambda: is_terminal)
        monkeypatch.setattr(sys, 'stdin', stdin)
        return main(['image', 'load', *line.split()])


@pytest.mark.parametrize('is_terminal', [True, False])
@pytest.mark.parametrize(
    ('line', 'name'), [('app:1', 'docker.io/library/app:1'), ('app:1 --name other:2', 'docker.io/library/other:2')]
)
def test_a_local_image_is_loaded_under_its_own_name_or_the_given_one(api, monkeypatch, line, name, is_terminal):
    assert load(monkeypatch, line, is_terminal=is_terminal) == 0
    assert api.loaded == [([name], CONFIG)]


@pytest.mark.parametrize(
    ('line', 'is_terminal', 'error'),
    [
        ('', True, 'name a local image or an archive, or pipe an archive in'),
        ('', False, 'standard input: '),
        ('-', True, 'standard input: '),
        ('app:2', True, 'app:2 is no file and no local image.'),
        ('app:1 app:1 --name other:2', True, '--name needs a single image'),
    ],
)
def test_a_line_without_a_usable_source_loads_nothing(api, monkeypatch, capfd, *, line, is_terminal, error):
    assert load(monkeypatch, line, is_terminal=is_terminal) == 1
    assert capfd.readouterr().err.startswith(f'error: {error}')
    assert not api.loaded


@pytest.mark.parametrize('name', ['app:1', 'absent.tar'])
def test_the_name_of_a_file_or_of_an_archive_is_not_taken_for_an_image(api, monkeypatch, capfd, name):
    Path('app:1').write_text('no archive')
    assert load(monkeypatch, name, is_terminal=True) == 1
    assert capfd.readouterr().err.startswith(f'error: {name}: ')
    assert not api.loaded


def test_a_node_that_refuses_the_image_fails_the_command(api, monkeypatch, capfd):
    monkeypatch.setattr(api, 'lines', lambda *_, **__: [b'{"error": "the disk is full"}'])
    assert load(monkeypatch, 'app:1', is_terminal=True) == 1
    assert 'the disk is full' in capfd.readouterr().err


def test_several_images_are_loaded_at_once(api, monkeypatch):
    assert load(monkeypatch, 'app:1 app:1', is_terminal=True) == 0
    assert api.loaded == [(['docker.io/library/app:1'], CONFIG)] * 2
