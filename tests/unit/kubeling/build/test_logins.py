"""Logins in Docker's config.json."""

import json

import pytest

from kcore.env import Env
from knode.images.door.registry_settings import Login
from kubeling.build import logins

ENV = Env.real()
ENTRY = {'localhost:5000': {'auth': 'YWRhOndvcmQ='}}


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv('DOCKER_CONFIG', str(tmp_path / 'docker'))
    return tmp_path / 'docker' / 'config.json'


def test_the_first_login_creates_the_file_and_a_logout_does_not(file):
    logins.erase(ENV, 'localhost:5000')
    assert not file.parent.exists()
    assert logins.store(ENV, 'localhost:5000', Login('ada', 'word')) == file
    assert json.loads(file.read_text()) == {'auths': ENTRY}


def test_a_login_and_its_logout_keep_the_rest_of_the_file(file):
    before = {'detachKeys': 'ctrl-e', 'auths': {'localhost:6000': {'auth': 'YTpi'}}}
    file.parent.mkdir()
    file.write_text(json.dumps(before))
    logins.store(ENV, 'localhost:5000', Login('ada', 'word'))
    assert json.loads(file.read_text()) == before | {'auths': before['auths'] | ENTRY}
    logins.erase(ENV, 'localhost:5000')
    assert json.loads(file.read_text()) == before
