"""Merging a cluster into the user's own kubeconfig, and removing it again."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.cluster.access.user_kubeconfig import merge, remove, stale_entries
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

ENV = Env.real()
OWN = {
    'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'work', 'preferences': {'colors': True},
    'clusters': [{'name': 'work', 'cluster': {'server': 'https://work'}}],
    'contexts': [{'name': 'work', 'context': {'cluster': 'work', 'user': 'me'}}],
    'users': [{'name': 'me', 'user': {'token': '007'}}],
}  # fmt: skip


@pytest.fixture
def own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / 'config'
    path.write_text(yaml.safe_dump(OWN))
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.setenv('KUBECONFIG', f'{path}:{tmp_path}/other')
    return path


def made(folder: Path, **more: object) -> Layout:
    layout = Layout(folder, ClusterSettings(nodes=0, **more))  # type: ignore[arg-type]
    ClusterPlan(layout, ENV).prepare()
    return layout


def test_a_cluster_is_merged_into_a_kubeconfig_and_removed_again(own: Path, tmp_path: Path) -> None:
    one = made(tmp_path / 'one')
    two = made(tmp_path / 'two', port_base=7000)
    for layout in (one, two, one):
        merge(layout, ENV)
    assert load(own, ENV).servers == ('https://127.0.0.1:6443',)
    assert load(own, ENV, 'kubeling-two').servers == ('https://127.0.0.1:7003',)
    assert [c['name'] for c in yaml.safe_load(own.read_text())['contexts']] == ['work', 'kubeling-two', 'kubeling-one']
    remove(one, ENV)
    remove(two, ENV)
    assert yaml.safe_load(own.read_text()) == {**OWN, 'current-context': ''}


def test_another_cluster_of_the_same_name_is_not_replaced(own: Path, tmp_path: Path) -> None:
    merge(made(tmp_path / 'a' / 'shop'), ENV)
    before = own.read_bytes()
    namesake = made(tmp_path / 'b' / 'shop')
    with pytest.raises(ClusterError, match='up --name'):
        merge(namesake, ENV)
    remove(namesake, ENV)
    assert own.read_bytes() == before


def test_a_file_that_another_program_changes_is_left_alone(own: Path, tmp_path: Path) -> None:
    lock = own.with_name('config.lock')
    lock.touch()
    with pytest.raises(ClusterError, match=r'config\.lock'):
        merge(made(tmp_path / 'one'), ENV)
    assert lock.exists()


def test_a_merged_cluster_follows_new_certificates(own: Path, tmp_path: Path) -> None:
    layout = made(tmp_path / 'one')
    merge(layout, ENV)
    ClusterPlan(layout, ENV).rotate(authorities=True)
    assert replace(load(own, ENV), origin=None) == replace(load(layout.kubeconfig, ENV), origin=None)


@pytest.mark.parametrize('parent', ['a', 'b'])
def test_the_entry_of_a_deleted_cluster_is_replaced_by_a_new_cluster_of_its_name(
    own: Path, tmp_path: Path, parent: str
) -> None:
    merge(made(tmp_path / 'a' / 'shop'), ENV)
    shutil.rmtree(tmp_path / 'a')
    merge(made(tmp_path / parent / 'shop', port_base=7000), ENV)
    assert load(own, ENV).servers == ('https://127.0.0.1:7003',)


@pytest.mark.parametrize('text', ['kind: Config  # a comment', '[broken'])
def test_deleting_a_cluster_does_not_rewrite_a_file_without_it(own: Path, tmp_path: Path, text: str) -> None:
    own.write_text(text)
    remove(made(tmp_path / 'one'), ENV)
    assert own.read_text() == text


@pytest.mark.parametrize('text', ['', 'clusters: [{}]', '{'])
def test_a_damaged_kubeconfig_of_the_cluster_is_not_merged_and_hinders_no_removal(own, tmp_path, text):
    layout = made(tmp_path / 'one', apis=2)
    merge(layout, ENV)
    layout.kubeconfig.write_text(text)
    with pytest.raises(ClusterError, match=str(layout.kubeconfig)):
        merge(layout, ENV)
    remove(layout, ENV)
    assert yaml.safe_load(own.read_text()) == {**OWN, 'current-context': ''}


def test_the_entry_of_a_moved_cluster_is_reported_until_it_is_merged_again(own: Path, tmp_path: Path) -> None:
    merge(made(tmp_path / 'before'), ENV)
    moved = made((tmp_path / 'before').rename(tmp_path / 'after'))
    [warning] = stale_entries(moved, ENV)
    assert f'kubeling-before refers to {tmp_path}/before/pki/ca.crt, which is gone' in warning
    assert list(stale_entries(made(tmp_path / 'third', port_base=7000), ENV)) == []
    merge(moved, ENV)
    assert list(stale_entries(moved, ENV)) == []
    assert load(own, ENV).servers == ('https://127.0.0.1:6443',)
