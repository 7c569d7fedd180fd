"""What `kctl backup` and `restore` refuse and report, and how they read a passphrase."""

import io
import sys
from pathlib import Path

import pytest

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kctl.main import main
from kctl.verbs.lib.machines import secret_from
from kctl.verbs.lib.passphrases import VARIABLE
from kubeling.cluster.archives.backup.restore import Restored
from kubeling.cluster.archives.backup.save import Saved
from kubeling.cluster.directory import projects, started, supervisors
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.model import ClusterSettings

pytestmark = pytest.mark.needs('linux')
ENV = Env.real()
WHOLE = 'file (0.0 MB) holds all objects and keys, and 2 volumes.'


@pytest.fixture
def backup(tmp_path, monkeypatch, capsys):
    """Runs the command for a layout, with an archive that is only said to hold what `saved` has."""

    def call(layout, *, is_running=True, **saved):
        def save(layout, path, passphrase, env, *, volumes):
            path.touch()
            return Saved(volumes=2, **saved)

        monkeypatch.setattr('kubeling.cluster.archives.backup.save.save', save)
        monkeypatch.setattr('kctl.verbs.backup.loaded', lambda *_: layout)
        monkeypatch.setattr('kctl.verbs.backup.machine_in', lambda *_, server: layout)
        monkeypatch.setattr(supervisors, 'of', lambda *_: {'supervisor': None} if is_running else {})
        try:
            code = main(['backup', 'file', '--no-volumes', '--data-dir=.'])
        except SystemExit as e:
            code = e.code
        out, err = capsys.readouterr()
        return code, out.splitlines(), err

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(VARIABLE, 'open sesame')
    return call


def test_a_stopped_local_cluster_is_refused_with_the_command_that_starts_it(backup, tmp_path):
    code, _, err = backup(Layout(tmp_path), is_running=False)
    assert code == 1
    assert f'a backup needs a running cluster. The cluster in {tmp_path} is stopped' in err
    assert not Path('file').exists()


def test_a_stopped_machine_is_saved_if_the_store_may_run_elsewhere(backup, tmp_path):
    one_of_several = MachineLayout(tmp_path, machine='km1', uid='1', ip='127.0.0.1')
    assert backup(one_of_several, is_running=False) == (0, [WHOLE], '')
    keys = 'file (0.0 MB) holds the keys, and 2 volumes; back up the external store too.'
    assert backup(Layout(tmp_path, ClusterSettings(stores=0)), is_running=False) == (0, [keys], '')


def test_the_notes_and_the_images_that_no_backup_holds_are_named(backup, tmp_path):
    images = 'It holds no images, so keep the sources or archives of these: a:1, b:2.'
    assert backup(Layout(tmp_path), notes=['A note.'], images=['a:1', 'b:2']) == (0, [WHOLE, 'A note.', images], '')


def test_an_incomplete_backup_fails_and_keeps_its_file(backup, tmp_path):
    code, out, err = backup(Layout(tmp_path), missing=['data-0 is unreadable'])
    assert (code, out) == (1, [WHOLE])
    assert err.endswith('the backup is incomplete.\ndata-0 is unreadable\n')
    assert Path('file').exists()


def secret():
    return secret_from(Path('-'), '--token-file', 'Token', ENV)


def test_each_secret_takes_one_line_of_a_pipe(monkeypatch, capsys):
    monkeypatch.setattr(sys, 'stdin', io.TextIOWrapper(io.BytesIO(b'\xef\xbb\xbfone\r\n two \n\xff\n')))
    assert [secret(), secret()] == ['one', 'two']
    with pytest.raises(CommandError, match=r'^--token-file is not UTF-8 text at byte 0; save it as UTF-8'):
        secret()
    assert capsys.readouterr() == ('', '')


def test_a_terminal_is_asked_for_a_secret_without_echo_and_not_on_standard_output(monkeypatch, capsys):
    def hidden(prompt):
        print(prompt, end='')
        return ' unseen '

    monkeypatch.setattr(sys, 'stdin', io.StringIO('echoed\n'))
    monkeypatch.setattr(sys.stdin, 'isatty', lambda: True)
    monkeypatch.setattr('click.termui.hidden_prompt_func', hidden)
    assert secret() == 'unseen'
    assert capsys.readouterr() == ('', 'Token: ')


def test_a_restore_reports_its_notes_and_makes_its_directory_a_trusted_one(tmp_path, monkeypatch, capsys):
    async def restore(file, passphrase, data, options, env):
        Layout(data).save(env)
        return Restored(Layout(data), notes=['A note.'])

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(VARIABLE, 'open sesame')
    monkeypatch.setattr('kubeling.cluster.archives.backup.restore.restore', restore)
    Path('file').touch()
    assert main(['restore', 'file', '--in=here']) == 0
    start = 'Start it with: kctl cluster up'
    assert capsys.readouterr().out == f'A note.\nThe cluster is restored, with 0 volumes. {start}\n'
    assert projects.own_data(tmp_path / '.kubeling', ENV) in started.directories(ENV)
    with pytest.raises(SystemExit, match='1'):
        main(['restore', 'file', '--in=here'])
    assert 'holds a cluster; add --force' in capsys.readouterr().err
