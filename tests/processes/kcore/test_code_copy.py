"""The private copy from which an installed Kubeling runs."""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support import releases
from tests.support.installations import copies, install, replace_by_unusable

ENTER = 'from kcore import code_copy, installation, own_code; code_copy.enter()\n'
WHERE = 'print(own_code.root(), flush=True)\n'
NOBODY = 65534


class User:
    """Runs programs with an installation that has only `kcore`."""

    def __init__(self, folder, stack):
        self.home = folder / 'home'
        self.home.mkdir()
        self.site = install(folder / 'site', ['kcore'])
        self._stack = stack

    def start(self, program, **options):
        variables = {'XDG_DATA_HOME': str(self.home), 'PYTHONPATH': str(self.site)}
        pipes = dict.fromkeys(('stdin', 'stdout', 'stderr'), subprocess.PIPE)
        process = subprocess.Popen([sys.executable, '-P', '-c', program], env=variables, text=True, **pipes, **options)
        return self._stack.enter_context(process)

    def root(self, before='', **options):
        """The folder from which a new process runs, and its warnings."""
        out, err = self.start(before + ENTER + WHERE, **options).communicate()
        return Path(out.strip()), err

    def paused(self, program):
        """A process in its copy, which goes on with the program after a line of input."""
        process = self.start(f'{ENTER}{WHERE}input()\n{program}')
        assert Path(process.stdout.readline().strip()) in copies(self.home)
        return process

    def edit(self):
        with (self.site / 'kcore/backoff.py').open('a') as source:
            source.write('EDITED = True\n')


@pytest.fixture
def user(tmp_path):
    with ExitStack() as stack:
        yield User(tmp_path, stack)


@pytest.mark.parametrize('change', [replace_by_unusable, shutil.rmtree])
def test_later_imports_and_our_children_use_the_copy(user, change):
    (user.site / 'kcore/where.py').write_text('import sys, kcore.cron; print(kcore.cron.__file__, sys.argv[1:])')
    process = user.paused("""
import subprocess, kcore.backoff, kcore.env.simulated.disk
print(kcore.backoff.__file__, kcore.env.simulated.disk.__file__, installation.is_broken(), flush=True)
subprocess.run(own_code.command('kcore.where', 'a'), check=True)
""")
    change(user.site)
    [copy] = copies(user.home)
    late = f'{copy}/kcore/backoff.py {copy}/kcore/env/simulated/disk.py False\n'
    assert process.communicate('\n') == (f"{late}{copy}/kcore/cron.py ['a']\n", '')


def test_other_children_get_no_path_of_the_copy(user):
    out, _ = user.paused('import os; print(dict(os.environ))').communicate('\n')
    assert str(user.site) in out
    assert 'kubeling/code' not in out


def test_a_process_notices_that_its_copy_is_gone(user):
    report = 'print(installation.is_broken(), installation.Installation(**installation.record()).change())'
    process = user.paused(report)
    [copy] = copies(user.home)
    shutil.rmtree(copy)
    assert process.communicate('\n') == (f'True {copy}/kcore/__init__.py is gone\n', '')


def test_the_next_start_brings_a_deleted_copy_back_for_the_process_that_runs_from_it(user):
    process = user.paused('import kcore.backoff; print(kcore.backoff.__file__, installation.is_broken())')
    [copy] = copies(user.home)
    shutil.rmtree(user.home / 'kubeling')
    assert user.root() == (copy, '')
    assert process.communicate('\n') == (f'{copy}/kcore/backoff.py False\n', '')


@pytest.mark.parametrize('is_compiled', [True, False], ids=['by the installer', 'at the first import'])
def test_bytecode_that_is_cut_short_does_not_stop_the_next_start(user, is_compiled):
    program = ENTER + 'import kcore.cron; print(kcore.cron.__name__)'
    shutil.rmtree(user.site / 'kcore/__pycache__', ignore_errors=True)
    if is_compiled:
        subprocess.run([sys.executable, '-m', 'compileall', '-q', user.site / 'kcore/cron.py'], check=True)
    user.start(program).communicate()
    [bytecode] = user.home.rglob('cron.*.pyc')
    os.truncate(bytecode, 4096)
    assert user.start(program).communicate() == ('kcore.cron\n', '')


def test_a_start_says_that_it_waits_for_a_suspended_one_and_completes_the_copy_when_that_is_killed(user):
    halfway = 'import shutil; shutil.copyfile = lambda _, target: (target.touch(), print(flush=True), input())\n'
    first = user.start(halfway + ENTER)
    first.stdout.readline()
    second = user.start('from kcore import code_copy; code_copy.QUIET_WAIT_S = 0\n' + ENTER + WHERE)
    assert second.stderr.readline().startswith('Waiting for another command')
    first.kill()
    copy = Path(second.stdout.readline().strip())
    sources = [path.relative_to(user.site) for path in user.site.rglob('*.py')]
    assert [name for name in sources if (copy / name).read_bytes() != (user.site / name).read_bytes()] == []


@pytest.mark.needs('history')
def test_this_release_and_the_last_keep_each_others_copies_while_they_are_used(user, tmp_path):
    new_site = user.site
    user.site = old_site = tmp_path / 'old'
    releases.check_out(releases.LAST, old_site, 'kcore')
    shutil.copytree(next(new_site.glob('*.dist-info')), old_site / f'kubeling-{releases.LAST}.dist-info')
    of_old = user.paused('import kcore.backoff')
    [old] = copies(user.home)
    user.site = new_site
    of_new = user.paused('import kcore.backoff')
    [new] = set(copies(user.home)) - {old}
    user.site = old_site
    assert user.root() == (old, '')
    assert [of_old.communicate('\n'), of_new.communicate('\n')] == [('', '')] * 2
    user.site = new_site
    assert user.root() == (new, '')
    assert copies(user.home) == [new]


def test_a_checkout_runs_its_own_files(user):
    shutil.rmtree(next(user.site.glob('*.dist-info')))
    assert user.root() == (user.site, '')
    assert list(user.home.iterdir()) == []


def test_processes_that_start_at_once_share_one_copy_which_a_later_start_leaves_as_it_is(user):
    def changes():
        return {path: path.stat().st_ctime_ns for path in copy.rglob('*.py')}

    started = [user.start(ENTER + WHERE) for _ in range(3)]
    outputs = {process.communicate() for process in started}
    [copy] = copies(user.home)
    assert outputs == {(f'{copy}\n', '')}
    before = changes()
    assert user.root() == (copy, '')
    assert changes() == before


def test_the_copy_has_bytecode_that_stays_valid(user):
    subprocess.run([sys.executable, '-m', 'compileall', '-qf', user.site / 'kcore/backoff.py'], check=True)
    process = user.paused("""
import importlib.machinery
importlib.machinery.SourceFileLoader.source_to_code = None
from kcore.backoff import __name__ as name; print(name)
""")
    assert process.communicate('\n') == ('kcore.backoff\n', '')


def test_an_edited_installation_gets_a_new_copy_and_the_old_one_goes_once_nothing_uses_it(user):
    running = user.paused('import kcore.backoff; print(hasattr(kcore.backoff, "EDITED"))')
    [old] = copies(user.home)
    user.edit()
    new, _ = user.root()
    assert 'EDITED' in (new / 'kcore/backoff.py').read_text()
    assert copies(user.home) == sorted([old, new])
    assert running.communicate('\n') == ('False\n', '')
    user.root()
    assert copies(user.home) == [new]


def test_a_process_that_has_closed_its_descriptors_keeps_its_copy(user):
    running = user.paused('import os; os.closerange(3, 100); own_code.keep(); print(flush=True); input()')
    [old] = copies(user.home)
    print(file=running.stdin, flush=True)
    assert running.stdout.readline() == '\n'
    user.edit()
    user.root()
    assert old in copies(user.home)


@pytest.mark.parametrize('damage', [Path.unlink, lambda path: path.write_bytes(b'')], ids=['missing', 'cut short'])
def test_an_incomplete_copy_is_completed(user, damage):
    copy, _ = user.root()
    damage(copy / 'kcore/backoff.py')
    assert user.root() == (copy, '')
    assert (copy / 'kcore/backoff.py').read_bytes() == (user.site / 'kcore/backoff.py').read_bytes()


@pytest.mark.parametrize('umask', [0, 0o077])
def test_only_the_user_can_change_a_copy_and_the_users_of_containers_can_read_it(user, umask):
    shutil.rmtree(user.site / 'kcore/cel/__pycache__', ignore_errors=True)
    program = ENTER + 'import os, kcore.cel; print(os.umask(0))'
    assert user.start(program, umask=umask).communicate() == (f'{umask}\n', '')
    modes = {path: path.stat().st_mode & 0o777 for path in user.home.rglob('*')}
    assert [path for path, mode in modes.items() if mode & 0o022] == []
    assert {mode for path, mode in modes.items() if path.is_dir() or path.suffix == '.py'} == {0o755, 0o644}


@pytest.mark.needs('root', 'mount')
def test_the_copy_of_root_is_outside_its_home_which_other_users_cannot_enter(user):
    in_own_mounts = ['unshare', '--mount', 'sh', '-c', 'mount -t tmpfs -o mode=755 none /var/lib && exec "$@"', 'sh']
    variables = {'HOME': str(user.home), 'PYTHONPATH': str(user.site), 'PATH': os.environ['PATH']}
    as_nobody = f'import os; os.setuid({NOBODY}); open(own_code.root() + "/kcore/backoff.py").close()'
    argv = [*in_own_mounts, sys.executable, '-P', '-c', ENTER + WHERE + as_nobody]
    assert subprocess.check_output(argv, env=variables, text=True).startswith('/var/lib/kubeling/code/')


@pytest.mark.parametrize('mode', [0o770, 0o702])
def test_a_folder_that_others_can_write_to_is_not_used(user, mode):
    copy, _ = user.root()
    copy.parent.chmod(mode)
    root, warning = user.root()
    assert root == user.site
    assert f'other users can write to {copy.parent}' in warning


@pytest.mark.needs('root')
def test_root_makes_no_copy_in_the_home_of_another_user(user):
    os.chown(user.home, NOBODY, NOBODY)
    root, warning = user.root()
    assert root == user.site
    assert f'{user.home} belongs to another user' in warning
    assert list(user.home.iterdir()) == []


def test_without_room_the_installation_runs_after_a_warning_and_no_part_of_a_copy_stays(user):
    root, warning = user.root('import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (10_000, 10_000))\n')
    assert root == user.site
    assert 'stop this before you install another release: [Errno 27]' in warning
    assert copies(user.home) == []


def test_nothing_runs_from_a_copy_that_was_made_during_an_installation(user):
    installing = f"""
import shutil
from pathlib import Path
copy = shutil.copyfile
shutil.copyfile = lambda *paths: (copy(*paths), Path('{user.site}/kcore/added.py').write_text(''))
"""
    process = user.start(installing + ENTER + WHERE)
    assert process.communicate() == ('', 'error: Kubeling is being installed; repeat this command afterwards\n')
    assert copies(user.home) == []
