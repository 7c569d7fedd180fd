"""The commands that are suggested to the user work in the user's shell, and for the user's cluster."""

import sys

import pytest

from kubeling.cluster.directory import hints
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout
from kubeling.cluster.settings.model import ClusterSettings


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path, monkeypatch):
    for folder in ('project/.kubeling', 'on-path'):
        (tmp_path / folder).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / 'project')
    monkeypatch.setenv('PATH', str(tmp_path / 'on-path'))


def install(program):
    program.parent.mkdir(parents=True, exist_ok=True)
    program.touch(0o755)


@pytest.mark.parametrize(
    ('folder', 'installed', 'on_path', 'suggested'),
    [
        ('venv', True, 'a link', 'kctl'),
        ('venv', True, 'nothing', '{tmp}/venv/kctl'),
        ('venv', True, 'another', '{tmp}/venv/kctl'),
        ('project/venv', True, 'nothing', 'venv/kctl'),
        ('venv', False, 'nothing', '{tmp}/venv/python -m kctl'),
        ('venv', False, 'another', '{tmp}/venv/python -m kctl'),
    ],
)
def test_kctl_is_named_in_the_shortest_way_that_finds_this_installation(
    tmp_path, monkeypatch, *, folder, installed, on_path, suggested
):
    monkeypatch.setattr(sys, 'executable', str(tmp_path / folder / 'python'))
    if installed:
        install(tmp_path / folder / 'kctl')
    if on_path == 'a link':
        (tmp_path / 'on-path/kctl').symlink_to(tmp_path / folder / 'kctl')
    elif on_path == 'another':
        install(tmp_path / 'on-path/kctl')
    assert hints.kctl() == suggested.format(tmp=tmp_path)


@pytest.mark.parametrize(
    ('pod_network', 'nodes', 'place', 'suggested'),
    [
        ('private', 1, 'linux', {'logs', 'curl', 'shell'}),
        ('loopback', 1, 'linux', {'logs', 'curl'}),
        ('private', 0, 'linux', {'curl'}),
        ('private', 1, 'macos', {'curl'}),
        ('private', 1, 'a container on macos', {'logs', 'curl'}),
    ],
)
def test_only_the_ways_to_a_pod_that_work_are_suggested(tmp_path, monkeypatch, *, pod_network, nodes, place, suggested):
    monkeypatch.setattr(hints, 'IS_LINUX', place == 'linux')
    layout = Layout(tmp_path / 'project/.kubeling', ClusterSettings(pod_network=pod_network, nodes=nodes))
    if 'container' in place:
        (layout.data / CONTAINER_FILE).touch()
    words = hints.what_to_try(layout, hello=True, url='http://hello.test').split()
    assert {'logs', 'curl', 'shell', 'port-forward'}.intersection(words) == suggested


@pytest.mark.parametrize('hello', [True, False])
def test_the_example_is_offered_only_to_a_cluster_that_lacks_it(tmp_path, hello):
    text = hints.what_to_try(Layout(tmp_path, ClusterSettings(nodes=0)), hello=hello)
    assert ('up --example hello' in text) != hello
