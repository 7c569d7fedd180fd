"""A restore keeps each setting that protects."""

import contextlib

import pytest

from kubeling.cluster.archives.backup.restore import RestoreOptions, restore
from kubeling.cluster.archives.backup.save import save
from kubeling.cluster.directory import supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import founding, settings
from kubeling.cluster.machines.plan import ServerPlan
from kubeling.cluster.settings import configfile
from kubeling.cluster.settings.overrides import override


async def test_a_restored_server_runs_no_pods_until_its_agent_is_enabled(env, tmp_path, monkeypatch, quick_keys):
    monkeypatch.setattr(settings, 'check_addresses', lambda layout: None)
    hardened = override(disable_agent=True, taints=('keys:NoSchedule',), authentication_config='/lost/logins.yaml')
    old = founding.new_cluster(tmp_path / 'old', hardened | override(address='10.99.0.1', storage='kstore://a:1'), env)
    save(old, tmp_path / 'backup', 'secret', env, volumes=False)
    done = await restore(tmp_path / 'backup', 'secret', tmp_path / 'new', RestoreOptions(address='10.99.0.1'), env)

    def node_flags(layout):
        return ' '.join(next(one.flags for one in ServerPlan(layout, env).components() if one.role == 'node'))

    assert '--register-with-taints keys:NoSchedule,kubeling.dev/no-pods:NoExecute --pods 0' in node_flags(done.layout)
    assert '--pods 0' not in node_flags(settings.applied(done.layout, override(disable_agent=False)))
    assert '`kctl server --enable-agent` changes that' in done.notes[0]
    assert 'does not start without /lost/logins.yaml' in done.notes[1]


async def test_a_restore_in_place_keeps_what_was_hardened_after_the_backup(layout, env, tmp_path):
    layout.changed(override(machine_programs='allow', stand_in_writes='machine', backup_schedule='@daily')).save(env)
    save(layout, tmp_path / 'backup', 'secret', env, volumes=False)
    elsewhere = await restore(tmp_path / 'backup', 'secret', tmp_path / 'new', RestoreOptions(), env)
    assert elsewhere.layout.settings.machine_programs == 'allow'
    assert elsewhere.notes == ['The original made scheduled backups. Give this cluster its own --backup-schedule.']
    layout.changed(override(machine_programs='refuse', stand_in_writes='machine')).save(env)
    done = await restore(tmp_path / 'backup', 'secret', layout.data, RestoreOptions(), env)
    assert (done.layout.settings.machine_programs, done.layout.settings.stand_in_writes) == ('refuse', 'machine')
    assert done.notes[-1].endswith('since they protect more: --machine-programs refuse.')


@pytest.fixture
def hardened_backup(layout, env, tmp_path, monkeypatch):
    """The backup of a cluster that has protecting settings in its kubeling.yaml and in its supervisor's variables."""
    layout.changed(override(machine_programs='allow')).save(env)
    (layout.data / 'kubeling.yaml').write_text(
        'api: {anonymous-auth: false, enable-admission-plugins: [AlwaysPullImages], audit-log-path: /overridden}\n'
        'node: {pods: 7, machine-programs: refuse}'
    )
    variables = {'KAPI_AUDIT_LOG_PATH': '/audit.log', 'knode_pod_pids_limit': '100', 'KNODE_VOLUME_DIR': '/volumes'}
    with monkeypatch.context() as started, contextlib.ExitStack() as running:
        for name, text in (variables | {'KSTORE_CORS': '\udcff'}).items():
            started.setenv(name, text)
        running.enter_context(supervisors.post(layout, supervisors.SUPERVISOR, env))
        started.undo()
        save(layout, tmp_path / 'backup', 'secret', env, volumes=False)
    return tmp_path / 'backup'


async def test_the_protecting_settings_of_components_reach_a_new_directory(hardened_backup, env, tmp_path):
    done = await restore(hardened_backup, 'secret', tmp_path / 'new', RestoreOptions(), env)
    assert configfile.variables(done.layout.data, env) == {
        'KAPI_ANONYMOUS_AUTH': 'false',
        'KAPI_ENABLE_ADMISSION_PLUGINS': '["AlwaysPullImages"]',
        'KAPI_AUDIT_LOG_PATH': '/audit.log',
        'KNODE_POD_PIDS_LIMIT': '100',
    }
    assert done.layout.settings.machine_programs == 'refuse'


async def test_the_users_file_is_never_changed_and_must_have_those_settings(hardened_backup, layout, env):
    file = layout.data / 'kubeling.yaml'
    with pytest.raises(ClusterError, match=r'restore again:\nnode:\n  pod-pids-limit: "100"$'):
        await restore(hardened_backup, 'secret', layout.data, RestoreOptions(), env)
    file.write_text(text := file.read_text().replace('pods: 7', 'pod-pids-limit: 200'))
    await restore(hardened_backup, 'secret', layout.data, RestoreOptions(), env)
    assert file.read_text() == text


def test_a_backup_without_the_settings_of_the_components_is_incomplete(layout, env, tmp_path):
    (layout.data / 'kubeling.yaml').symlink_to('moved')
    [missing] = save(layout, tmp_path / 'second', 'secret', env, volumes=False).missing
    assert 'are not in the backup' in missing
    assert 'No such file' in missing
