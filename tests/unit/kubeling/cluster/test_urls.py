"""Which ports of the machine a cluster gives to its Services, over the whole life of both."""

import json
import socket
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kubeling.cluster.container import inside, lifecycle
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.container.record import Container
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.directory import removal, urls
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONTAINER_FILE, CONTAINER_VARIABLE, Layout
from kubeling.cluster.settings.overrides import override

ENV = Env.real()


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setenv('XDG_DATA_HOME', str(tmp_path / 'share'))

    def make(name='a'):
        layout = Layout(tmp_path / name)
        layout.data.mkdir()
        layout.save(ENV)
        return layout

    return make


@pytest.fixture
def taken(monkeypatch):
    """The ports of other programs, on a machine where all others are free."""
    found = set()
    monkeypatch.setattr('kcore.ports.bind_error', lambda kind, address, port, shared=False: 98 if port in found else 0)
    return found


def assign(layout, key='d/web', **ports):
    namespace, name = key.split('/')
    listed = [{'name': name, 'port': number} for name, number in (ports or {'http': 80}).items()]
    return urls.assign(layout, {'metadata': {'namespace': namespace, 'name': name}, 'spec': {'ports': listed}}, ENV)


@pytest.mark.usefixtures('taken')
def test_a_port_of_a_service_keeps_its_url_when_its_number_or_its_name_changes(cluster):
    layout = cluster()
    [first] = assign(layout, http=80)
    added, moved = assign(layout, admin=80, http=8080)
    assert (moved, added != first) == (first, True)
    assert assign(layout, renamed=8080) == [first]
    assert assign(layout, admin=80) == [added]


@pytest.mark.usefixtures('taken')
def test_no_other_service_and_no_other_cluster_gets_a_port_even_after_its_cluster_is_deleted(cluster, monkeypatch):
    monkeypatch.setattr(urls, 'PORTS', range(21_100, 21_105))
    first = cluster()
    given = assign(first) + assign(first, 'e/web') + assign(first, 'd/other') + assign(cluster('b'))
    assert removal.remove(first.data, ENV) == []
    assert sorted(given + assign(cluster())) == [*urls.PORTS]


def test_the_ports_of_other_programs_and_of_own_urls_are_left_out(cluster, taken, monkeypatch):
    monkeypatch.setattr(urls, 'PORTS', range(21_100, 21_103))
    taken.add(21_101)
    layout = cluster()
    assert sorted(assign(layout, a=1, b=2)) == [21_100, 21_102]
    with pytest.raises(ClusterError, match='no port from 21100 to 21102 is free'):
        assign(layout, 'd/other')


def test_a_url_whose_port_another_program_has_taken_is_replaced(cluster):
    layout = cluster()
    [first] = assign(layout)
    with socket.create_server(('127.0.0.1', first)):
        [second] = assign(layout)
    assert second != first
    assert assign(layout) == [second]


def test_a_start_gives_up_the_port_that_the_agents_of_another_cluster_have(cluster):
    layout = cluster()
    lost, kept = assign(layout, a=1, b=2)
    with socket.create_server(('127.0.0.1', lost), reuse_port=True):
        assert assign(layout, a=1, b=2) == [lost, kept]
        urls.give_up_taken(layout, ENV)
    assert [url['port'] for url in json.loads(layout.url_file.read_text())['urls']] == [kept]


@pytest.mark.usefixtures('taken')
def test_at_the_limit_the_url_ends_that_was_not_asked_for_the_longest(cluster, monkeypatch):
    monkeypatch.setattr(urls, 'URLS_MAX', 2)
    layout = cluster()
    used = assign(layout, 'd/used')
    forgotten = assign(layout, 'd/forgotten')
    assign(layout, 'd/used')
    assign(layout, 'd/new')
    assert assign(layout, 'd/used') == used
    assert assign(layout, 'd/forgotten') != forgotten
    with pytest.raises(ClusterError, match='at most 2 URLs, and Service d/web has 3 TCP ports'):
        assign(layout, a=1, b=2, c=3)


@pytest.mark.parametrize('broken', ['share', 'share/kubeling/urls/turn.json'])
def test_a_user_whose_turn_cannot_be_read_gets_a_url(cluster, tmp_path, broken):
    (tmp_path / broken).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / broken).touch()
    assert assign(cluster())[0] in urls.PORTS


@pytest.mark.parametrize(('content', 'why'), [('{', 'is damaged'), ('{"format": 2}', 'this release does not know')])
def test_a_file_that_cannot_be_read_is_reported_and_not_replaced(cluster, content, why):
    layout = cluster()
    layout.url_file.write_text(content)
    with pytest.raises(ClusterError, match=f'{why}.*; remove {layout.url_file}'):
        assign(layout)
    assert layout.url_file.read_text() == content


def test_a_container_publishes_the_ports_of_its_urls_and_spare_ones_at_each_start(cluster, taken, monkeypatch):
    layout = cluster()
    container = Container(layout.data, 'docker', 'kubeling-a', '0:0', 'base', 'image')
    container.save(ENV)
    calls = []
    monkeypatch.setattr(urls, 'SPARE_PORTS', 2)
    monkeypatch.setattr(Engine, 'run', lambda _, *words: calls.append(words) or '')
    monkeypatch.setattr(Engine, 'require_running', lambda _: None)
    monkeypatch.setattr(lifecycle, '_planned', lambda *_: layout)
    monkeypatch.setattr(lifecycle, '_start_inside', lambda *_: None)
    monkeypatch.setattr(lifecycle.surroundings, 'collect', lambda *_: b'')
    monkeypatch.setattr(lifecycle.image, 'ensure', lambda *_: 'image')
    monkeypatch.setattr(lifecycle.sharing, 'require_shared', lambda *_: None)
    monkeypatch.setattr(lifecycle.ports, 'require_free', lambda *_, but: None)
    monkeypatch.setattr(lifecycle.commands, 'refreshed', lambda wanted, *_: wanted)
    monkeypatch.setattr(lifecycle.commands, 'common_options', lambda *_, own_network: [])

    def start():
        lifecycle.start(container.engine, layout.data, StartRequest(override(), None, trust=False), ENV, print)
        published = [int(word.split(':')[1]) for word in calls[-1] if word.startswith('--publish=127.0.0.1:')]
        return [port for port in published if port in urls.PORTS]

    published = start()
    taken.update(published)
    assert assign(layout, a=1, b=2) == assign(layout, a=1, b=2) == published
    with pytest.raises(ClusterError, match='`kctl cluster restart` publishes 2 more'):
        assign(layout, 'd/other')
    taken.remove(published[0])
    kept, *spare = start()
    assert (kept, len(spare), published[1] in spare) == (published[0], 2, False)


def test_the_agents_in_a_container_read_the_file_outside(cluster, monkeypatch):
    layout = cluster()
    (layout.data / CONTAINER_FILE).touch()
    monkeypatch.setenv(CONTAINER_VARIABLE, str(layout.data))
    monkeypatch.setenv('KNODE_URL_FILE', '')
    monkeypatch.setenv('ADOPTED', '')
    monkeypatch.setattr(inside, 'adoption', SimpleNamespace(VARIABLE='ADOPTED', adopt=lambda *_: None))
    monkeypatch.setattr(inside, 'copy_out', lambda *_: None)
    monkeypatch.setattr(inside, 'run', lambda _: str(layout.url_file))
    assert inside.main('run') == '/kubeling/outside/urls.json'
