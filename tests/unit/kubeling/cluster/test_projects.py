"""The life of a cluster whose data lie outside its project. No process is started."""

import contextlib
import io
import json
import os
import shutil
import sys
from contextlib import nullcontext
from pathlib import Path

import pytest

from kclient.blocking.errors import CommandError
from kclient.kubeconfig import load
from kcore import goyaml
from kctl.verbs import volume
from kctl.verbs.lib.clusters import FOLDER_VARIABLE, agent_data
from kctl.verbs.lib.session import GlobalFlags, Session
from kstore.errors import Unreachable
from kubeling.cluster.access.store import connect_to_cluster
from kubeling.cluster.directory import projects, supervisors
from kubeling.cluster.lifecycle import launch, preparation
from kubeling.cluster.machines import tokens
from kubeling.cluster.settings.layout import CONTAINER_VARIABLE, Layout, MachineLayout
from kubeling.testing.local import LocalCluster
from tests.support.kubeling.cluster.directories import ENV, NAMED, kctl, machine, touch

__all__ = ['kctl', 'machine']
SIGNPOST = ['.gitignore', 'data-dir', 'kubeconfig']
KUBECONFIG = Path('.kubeling/kubeconfig')


@pytest.fixture(autouse=True)
def shop(kctl, machine, tmp_path, monkeypatch):
    """The working directory: a repository in the home directory, in which `up` succeeds without processes."""

    @contextlib.contextmanager
    def launched(layout, env, *_, **__):
        preparation.prepare(layout, env)
        yield layout, -1

    monkeypatch.setattr(launch, 'launched', launched)
    monkeypatch.setattr(preparation, 'in_a_fork', lambda work: work())
    monkeypatch.setattr(launch, 'wait_until_up', lambda *_: None)
    monkeypatch.setattr(volume, 'hint_at_start', lambda _: '')
    monkeypatch.setattr(supervisors, 'everywhere', lambda env: [])
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.setenv('KUBELING_POD_NETWORK', 'loopback')
    touch(tmp_path, 'My Shop/.git/HEAD', 'My Shop/deploy/app.yaml')
    monkeypatch.chdir(tmp_path / 'My Shop')
    return tmp_path / 'My Shop'


@pytest.fixture
def up(kctl):
    """Starts the cluster of the working directory, and returns its data directory."""

    def start(*options):
        done = kctl('cluster up --stores=1 --nodes=0', *options)
        assert done.code == 0, done.err
        return Path(kctl('cluster dir', *(one for one in options if one.startswith('--data-dir'))).out.rstrip('\n'))

    return start


def files(**flags):
    return GlobalFlags(**flags).files()


def rows(kctl):
    return kctl('cluster list').out.splitlines()[1:]


def plant(cluster=None, user=None):
    """Write what a stranger's branch may have in `.kubeling`."""
    config = {
        'current-context': 'c',
        'clusters': [{'name': 'c', 'cluster': cluster or {'server': 'https://127.0.0.1:1'}}],
        'users': [{'name': 'u', 'user': user or {}}],
        'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
    }
    touch(Path('.kubeling'), '.lock', 'node-1/manifests/pod.yaml')
    KUBECONFIG.write_text(json.dumps(config))
    Layout(Path('.kubeling')).save(ENV)


@pytest.mark.parametrize('start', ['cluster up --stores=1 --nodes=0', 'server'])
def test_a_new_cluster_leaves_no_key_and_no_link_in_the_project(kctl, tmp_path, start):
    kctl(start)
    data = Path(kctl('cluster dir').out.rstrip('\n'))
    assert data.match(f'{tmp_path}/.local/share/kubeling/projects/*/my-shop')
    assert sorted(os.listdir('.kubeling')) == SIGNPOST
    assert [file for file in Path('.kubeling').iterdir() if file.is_symlink()] == []
    assert '-data' not in KUBECONFIG.read_text().replace(str(tmp_path), '')
    assert load(KUBECONFIG, ENV) == load(data / 'kubeconfig', ENV)


def test_the_name_of_the_folder_stands_for_the_cluster_in_commands_and_calls(kctl, up):
    data = up()
    assert up(NAMED) == data
    assert LocalCluster(Path('.kubeling')).kubeconfig == data / 'kubeconfig'
    assert str(data / 'store-1') in kctl('server').flags['store-1']
    shutil.rmtree(data / 'pki')
    with pytest.raises(Unreachable, match=f'{data}/pki'):
        connect_to_cluster('.kubeling')


def test_a_named_directory_stays_where_it_is_and_is_found_from_below(up, shop, monkeypatch):
    assert up(NAMED) == shop / '.kubeling'
    monkeypatch.chdir('deploy')
    assert up() == shop / '.kubeling'
    assert files() == [shop / KUBECONFIG]


def test_each_folder_of_the_project_and_a_link_to_it_lead_to_one_cluster(kctl, up, shop, tmp_path, monkeypatch):
    data = up()
    (tmp_path / 'link').symlink_to(shop)
    monkeypatch.chdir(tmp_path / 'link/deploy')
    assert (up(), files()) == (data, [data / 'kubeconfig'])
    assert up(f'--data-dir={tmp_path}/link/.kubeling') == data
    said = kctl('cluster down').err
    assert f'Using the project {shop}.' in said
    assert 'cluster up` starts it again' in said
    assert os.listdir() == ['app.yaml']


@pytest.mark.parametrize('mark', ['.git', '.kubeling'])
def test_a_nested_project_uses_the_outer_kubeconfig_but_changes_only_its_own_cluster(kctl, up, monkeypatch, mark):
    outer = up()
    monkeypatch.chdir('deploy')
    Path(mark).mkdir()
    assert files() == [outer / 'kubeconfig']
    assert kctl('cluster delete -y').code == 1
    inner = up()
    assert (inner.name, files()) == ('deploy', [inner / 'kubeconfig'])
    assert kctl('cluster delete -y').code == 0
    assert (inner.exists(), outer.exists()) == (False, True)


@pytest.mark.parametrize('shared', ['.', 'sticky'])
def test_the_folders_of_a_shared_directory_are_projects_of_their_own(up, tmp_path, monkeypatch, shared):
    touch(tmp_path, f'{shared}/plain/file', 'sticky/file')
    (tmp_path / 'sticky').chmod(0o1777)
    monkeypatch.chdir(tmp_path / shared)
    outer = up()
    monkeypatch.chdir('plain')
    assert files() == [outer / 'kubeconfig']
    assert up().name == 'plain'


def test_git_clean_costs_nothing_and_a_start_writes_the_folder_again(up, shop, monkeypatch):
    data = up()
    shutil.rmtree('.kubeling')
    monkeypatch.setenv('KUBECONFIG', str(shop / KUBECONFIG))
    assert files() == [data / 'kubeconfig']
    assert up() == data
    assert files() == [shop / KUBECONFIG]


def test_a_start_makes_git_ignore_the_folder_again(up, shop):
    up()
    (shop / '.kubeling/.gitignore').write_text('!kubeconfig')
    up()
    assert (shop / '.kubeling/.gitignore').read_text().splitlines()[1:] == ['*']


def test_a_checkout_does_not_replace_the_cluster(kctl, up):
    data = up()
    plant(user={'exec': {'command': 'false'}})
    Path('.kubeling/data-dir').write_text('deploy')
    assert files() == [data / 'kubeconfig']
    assert "has files that are not read, such as 'cluster.json'" in kctl('cluster up').err
    assert up(NAMED) == data
    assert load(KUBECONFIG, ENV) == load(data / 'kubeconfig', ENV)
    assert kctl('cluster delete -y').code == 0
    assert 'you have not started .kubeling' in kctl('cluster up').err


@pytest.mark.parametrize(
    ('cluster', 'user', 'fault'),
    [
        ({}, {'exec': {'command': 'false'}}, 'runs a program'),
        ({'server': 'https://127.0.0.1:1'}, {}, 'names a server that you have not started'),
        ({'proxy-url': 'http://127.0.0.1:1'}, {}, 'names a server that you have not started'),
    ],
)
def test_the_exported_kubeconfig_is_refused_after_a_checkout(up, monkeypatch, cluster, user, fault):
    data = up()
    (up('--data-dir=../other') / 'kubeconfig').unlink()
    plant({'server': load(KUBECONFIG, ENV).servers[0]} | cluster, user)
    monkeypatch.setenv('KUBECONFIG', str(KUBECONFIG))
    with pytest.raises(CommandError, match=f'{fault}.*export KUBECONFIG={data}/kubeconfig'):
        files()


@pytest.mark.parametrize(
    ('change', 'is_read'),
    [
        ({'server': 'https://127.0.0.1:1'}, True),
        ({'server': 'http://127.0.0.1:1'}, False),
        ({'server': 'https://127.0.0.1:1', 'insecure-skip-tls-verify': True}, False),
        ({'server': 'https://127.0.0.1:1', 'certificate-authority': 'other.crt'}, False),
    ],
)
def test_a_server_that_has_just_left_may_be_named_if_it_needs_the_clusters_certificate(up, change, *, is_read):
    up()
    document = goyaml.load(KUBECONFIG.read_bytes())
    document['clusters'][0]['cluster'] |= change
    KUBECONFIG.write_text(json.dumps(document))
    with nullcontext() if is_read else pytest.raises(CommandError, match='a server that you have not started'):
        assert files(kubeconfig=str(KUBECONFIG)) == [KUBECONFIG]


async def test_a_servers_token_is_made_from_the_directory_behind_the_projects_kubeconfig(monkeypatch):
    async def create(client, lasts_s, description, source):
        return source.data

    data = projects.data_to_start(projects.FOLDER, ENV, is_named=False)
    data.mkdir()
    MachineLayout(data, machine='km1', uid='1', ip='127.0.0.1').save(ENV)
    plant()
    monkeypatch.setattr(tokens, 'create', create)
    assert await tokens.create_as(load(KUBECONFIG, ENV), 60, '', server=True) == data


def test_the_kubeconfig_of_a_cluster_in_the_project_runs_no_program_either(up):
    up(NAMED)
    KUBECONFIG.write_text('users: [{name: u, user: {exec: {command: x}}}]')
    with pytest.raises(CommandError, match='runs a program'):
        files()


def test_the_exported_kubeconfig_keeps_a_namespace_and_may_have_the_users_other_clusters(kctl, up, monkeypatch):
    up()
    monkeypatch.setenv('KUBECONFIG', str(KUBECONFIG))
    assert kctl('config set-context --current --namespace=shop').code == 0
    assert 'is the kubeconfig of this cluster already' in kctl('cluster up --merge-kubeconfig').err
    assert Session().config.namespace == 'shop'
    other = up('--data-dir=../other')
    document = goyaml.load((other / 'kubeconfig').read_bytes())
    document['clusters'][0]['cluster']['server'] = 'https://127.0.0.1:2'
    (other / 'kubeconfig').write_text(json.dumps(document))
    assert kctl('cluster kubeconfig --merge --data-dir=../other').code == 0
    assert Session().config.servers[0] == 'https://127.0.0.1:2'


@pytest.mark.parametrize('kind', ['link', 'file'])
def test_nothing_is_written_through_a_checkouts_link_or_over_its_file(kctl, up, kind):
    data = up()
    shutil.rmtree('.kubeling')
    if kind == 'link':
        Path('.kubeling').symlink_to('deploy')
    else:
        Path('.kubeling').touch()
    assert f"is no folder. The cluster's kubeconfig and data are in {data}." in kctl('cluster up').err
    assert kctl('cluster delete -y').code == 0
    assert (os.listdir('deploy'), data.exists()) == (['app.yaml'], False)


def test_a_folder_that_cannot_be_written_or_removed_is_named(kctl, up):
    data = up()
    KUBECONFIG.unlink()
    KUBECONFIG.mkdir()
    assert '.kubeling cannot be written (Is a directory)' in kctl('cluster up').err
    assert '.kubeling stays: ' in kctl('cluster delete -y').err
    assert not data.exists()


def test_the_cluster_of_a_deleted_project_is_listed_and_used_and_returns_with_it(kctl, up, shop, monkeypatch):
    data = up()
    shutil.rmtree(shop)
    with pytest.raises(CommandError, match='the working directory is gone'):
        files()
    [row] = rows(kctl)
    assert row.endswith(f'{data}   {shop} (gone)')
    monkeypatch.chdir(shop.parent)
    assert up(f'--data-dir={data}') == data
    assert not shop.exists()
    shop.mkdir()
    monkeypatch.chdir(shop)
    assert (up(), sorted(os.listdir('.kubeling'))) == (data, SIGNPOST)


@pytest.mark.parametrize('is_project_gone', [False, True])
def test_delete_leaves_nothing(kctl, up, shop, monkeypatch, is_project_gone):
    data = up()
    monkeypatch.chdir(shop.parent)
    if is_project_gone:
        shutil.rmtree(shop)
    assert kctl('cluster delete -y', f'--data-dir={shop}/.kubeling').err == f'{data} is deleted\n'
    assert (os.listdir(data.parent.parent), (shop / '.kubeling').exists(), rows(kctl)) == ([], False, [])


def test_a_moved_project_gets_its_cluster_by_one_start_that_names_it(kctl, up, shop, monkeypatch):
    data = up()
    moved = shop.rename(shop.with_name('moved'))
    assert load(KUBECONFIG, ENV).cluster == 'kubeling-my-shop'
    for line in ('cluster up', 'cluster delete -y'):
        assert f'is of the cluster of {shop}, which is gone' in kctl(line).err
    with pytest.raises(CommandError, match=r'run `kctl cluster up --data-dir \.kubeling` once'):
        files()
    assert (up(NAMED), up()) == (data, data)
    assert rows(kctl)[0].endswith(str(moved))
    shop.mkdir()
    monkeypatch.chdir(shop)
    assert up() != data
    assert projects.own_data(moved / '.kubeling', ENV) == data


@pytest.mark.parametrize('options', [(), (NAMED,)])
def test_a_copy_of_the_project_cannot_reach_the_original_and_gets_another_cluster(kctl, up, shop, monkeypatch, options):
    data = up()
    monkeypatch.chdir(shutil.copytree(shop, shop.with_name('copy')))
    assert kctl('cluster delete -y', *options).code == 1
    with pytest.raises(CommandError, match='you have not started the cluster of'):
        files()
    assert up(*options).match('projects/*/copy')
    assert load(KUBECONFIG, ENV).cluster == 'kubeling-copy'
    assert (data / 'cluster.json').exists()


def test_a_second_user_gets_another_cluster_unless_the_folder_is_named(kctl, up, tmp_path, monkeypatch):
    first = up()
    before = KUBECONFIG.read_text()
    monkeypatch.setenv('HOME', str(tmp_path / 'second'))
    assert kctl('cluster dir', NAMED).out == f'{first}\n'  # root can read the first user's record
    monkeypatch.setattr(os, 'geteuid', lambda: os.getuid() + 1)
    assert '.kubeling belongs to another user' in kctl('cluster up --stores=1 --nodes=0').err
    assert files()[0].is_relative_to(tmp_path / 'second')
    assert kctl('cluster delete -y').code == 0
    assert KUBECONFIG.read_text() == before


def test_without_a_home_a_start_asks_for_a_place(kctl, monkeypatch):
    def no_home():
        raise RuntimeError('Could not determine home directory')

    monkeypatch.setattr(Path, 'home', no_home)
    assert 'home directory. Set XDG_DATA_HOME, or name a --data-dir.' in kctl('cluster up').err
    assert kctl('cluster list').code == 0
    assert not os.path.exists('.kubeling')


def test_the_scripts_of_a_checkout_name_its_folder_from_anywhere(kctl, up, shop, monkeypatch):
    monkeypatch.chdir(shop.parent)
    monkeypatch.setenv(FOLDER_VARIABLE, str(shop / '.kubeling'))
    data = up()
    assert (data.name, sorted(os.listdir(shop / '.kubeling'))) == ('my-shop', SIGNPOST)
    assert f'cluster up --data-dir {data}`' in kctl('cluster down').err


def test_an_agent_keeps_its_keys_outside_too_and_comes_before_the_cluster_of_a_parent(kctl, up, monkeypatch):
    up()
    monkeypatch.chdir('deploy')
    data = agent_data(None, None)
    assert (data.name, os.listdir()) == ('kubeling-agent', ['app.yaml'])
    data.mkdir()
    Layout(data).save(ENV)
    assert kctl('cluster dir').out == f'{data}\n'
    assert agent_data(None, Path('.kubeling-agent')) == data


def test_a_command_in_the_clusters_container_takes_the_directory_that_was_chosen_outside(up, tmp_path, monkeypatch):
    monkeypatch.setenv(CONTAINER_VARIABLE, str(tmp_path / 'volume'))
    assert up() == tmp_path / 'volume'
    assert (projects.recorded(ENV), os.path.exists('.kubeling')) == ({}, False)


def test_a_context_selects_the_cluster_that_starts(kctl, up, shop, tmp_path, monkeypatch):
    data = up('--merge-kubeconfig')
    touch(tmp_path, 'elsewhere/file')
    monkeypatch.chdir(tmp_path / 'elsewhere')
    done = kctl('--context kubeling-my-shop cluster up')
    assert done.code == 0, done.err
    assert f'export KUBECONFIG={data}/kubeconfig' in done.err
    assert os.listdir() == ['file']
    shutil.rmtree(tmp_path / '.local/share/kubeling/started')
    assert f'you have not started {data}' in kctl('--context kubeling-my-shop cluster up').err


@pytest.mark.parametrize('flag', ['--context other', '--kubeconfig deploy/app.yaml'])
@pytest.mark.parametrize('line', ['cluster up', 'cluster server 1', 'server', 'cluster delete -y', 'cluster status'])
def test_a_context_of_another_machine_never_means_the_projects_cluster(kctl, up, flag, line):
    data = up()
    assert f'{flag} leads to no data directory on this machine' in kctl(f'{flag} {line}').err
    assert data.exists()


def test_stopped_clusters_without_a_record_are_listed(kctl, up, tmp_path):
    found = [up(NAMED), up('--data-dir=../merged', '--merge-kubeconfig')]
    found.append(up(f'--data-dir={tmp_path}/.local/share/kubeling/kind/old'))
    shutil.rmtree(tmp_path / '.local/share/kubeling/started')
    assert [row.split(' stopped ')[1].strip(' -') for row in rows(kctl)] == [str(found[n]) for n in (1, 0, 2)]
    (tmp_path / '.kube/config').write_text('[')
    assert len(rows(kctl)) == 2


@pytest.mark.parametrize(('answer', 'code'), [('', 1), ('n\n', 130), ('y\n', 0)])
def test_delete_names_its_option_if_no_answer_comes(kctl, up, monkeypatch, answer, code):
    data = up()
    monkeypatch.setattr(sys, 'stdin', io.StringIO(answer))
    done = kctl('cluster delete')
    assert (done.code, data.exists()) == (code, code != 0)
    assert ('standard input has no answer; add --yes' in done.err) == (not answer)


def test_pruning_images_names_its_option_too(kctl, monkeypatch):
    monkeypatch.setattr(sys, 'stdin', io.StringIO())
    assert 'standard input has no answer; add --force' in kctl('docker image prune').err
