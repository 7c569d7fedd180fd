"""A command of a test has the user's home folder, in which only the kubeconfig is the test's."""

import os
import pwd
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from kubeling.cluster.access import covered
from kubeling.guard.addresses import launcher
from kubeling.guard.addresses.targets import Target
from kubeling.guard.children import cover_for
from kubeling.guard.own import ALLOW_VARIABLE
from kubeling.testing import Cluster, CommandFailed, guarding
from tests.lab.localcluster import OFFLINE
from tests.support.containers.fixtures import ORDINARY
from tests.support.containers.refusals import AS_OLD_DOCKER, AS_UBUNTU, WITHOUT_NAMESPACES, WITHOUT_PTRACE, denying
from tests.support.testing.agent import agent
from tests.support.testing.objects import pod
from tests.support.testing.own_cluster import write_kubeconfig

pytestmark = pytest.mark.needs('linux')

OWN = 'https://own.invalid'
SERVER = r'server() { grep -o "https://[a-z0-9.]*" "$@"; }; '
"""A function of the shell that prints the server of a kubeconfig."""
TESTS = 'https://test.invalid'
KCTL = shlex.join([sys.executable, '-m', 'kctl'])
RUN = (sys.executable, '-m', 'kctl', 'cluster', 'run', '--pods=simulated', '--nodes=0', '--')
PIPES = {'stdin': subprocess.PIPE, 'stdout': subprocess.PIPE, 'text': True}


@pytest.fixture
def home(tmp_path, monkeypatch):
    folder = tmp_path / 'home'
    write_kubeconfig(folder / '.kube/config', OWN)
    (folder / 'suite').mkdir()
    (folder / 'suite/a.sh').touch()
    for name, value in (OFFLINE | {'HOME': str(folder)}).items():
        monkeypatch.setenv(name, value)
    return folder


@pytest.fixture
def start(home, tmp_path):
    """Starts a line of the shell under a cover. The user's kubeconfig must stay as it is when the line starts."""

    def started(line, prefix=(), folder=tmp_path, shell='sh', **variables):
        env = {**os.environ, 'KUBECONFIG': str(write_kubeconfig(tmp_path / 'test', TESTS)), **variables}
        cover = cover_for(env, [os.path.realpath(home / '.kube/prod')], folder / 'covers')
        with covered.command([shell, '-ec', SERVER + line], cover, tmp_path / 'links') as new:
            return subprocess.Popen([*prefix, *new.argv], env=env, stderr=subprocess.STDOUT, **PIPES)

    return started


@pytest.fixture
def run(start, home):
    """Returns the words that a line prints under a cover. The user's kubeconfig must stay as it is."""

    def output(line, *args, **options):
        before = state_of(home)
        with start(line, *args, **options) as process:
            words = process.communicate(timeout=120)[0].split()
        assert state_of(home) == before
        return words

    return output


def state_of(home):
    file = home / '.kube/config'
    return file.read_bytes(), *((one.st_ino, one.st_ctime_ns) for one in (file.stat(), file.lstat()))


@pytest.mark.parametrize(
    'prefix',
    [
        pytest.param((), id='this user'),
        pytest.param(ORDINARY, id='ordinary', marks=pytest.mark.needs('userns')),
        pytest.param((*ORDINARY, *AS_UBUNTU), id='ubuntu', marks=pytest.mark.needs('userns')),
        pytest.param(AS_OLD_DOCKER, id='Docker 20.10'),
        pytest.param((*WITHOUT_NAMESPACES, *WITHOUT_PTRACE), id='container', marks=pytest.mark.needs('userns')),
    ],
)
def test_the_home_folder_is_the_real_one_and_only_the_kubeconfig_is_the_tests(run, home, prefix):
    line = 'echo $HOME; find ~/suite -name "*.sh"; mkdir ~/new; echo kept > ~/.kube/new; server ~/.kube/config'
    assert run(line, prefix) == [str(home), str(home / 'suite/a.sh'), TESTS]
    assert (home / 'new').is_dir()
    assert (home / '.kube/new').read_text() == 'kept\n'


CALLS = """
import ctypes, os, struct, sys
from kcore.tracing import system
from kcore.tracing.syscalls import SYSCALL_NUMBERS
path = os.fsencode(os.path.expanduser('~/.kube/config'))
print(os.read(system.call('openat2', -100, path, bytes(24), 24), 999).count(b'test.invalid'))
print(os.read(os.open('config', os.O_RDONLY, dir_fd=os.open(path[:-7], os.O_PATH)), 999).count(b'test.invalid'))
print(os.get_inheritable(os.open(path, os.O_PATH)), os.get_inheritable(ctypes.CDLL(None).open(path, 0)))
print(ctypes.CDLL(None).open(None, 0))
os.close(system.call('creat', path, 0o600)) if 'creat' in SYSCALL_NUMBERS else os.truncate(path, 0)
print(len(open(path).read()))
"""


def test_each_way_to_name_and_open_the_file_leads_to_the_cover(run):
    line = f'server ~/suite/..//.kube/{"./" * 200}config; cd ~/.kube; server config; server < ./config'
    assert run(line) == [TESTS] * 3
    assert run(shlex.join([sys.executable, '-c', CALLS])) == ['1', '1', 'False', 'True', '-1', '0']


def test_another_file_of_that_name_is_not_covered(run, home):
    write_kubeconfig(home / 'suite/config', 'https://other.invalid')
    assert run('server ~/suite/config; test -z "$(server -s ~/absent/config)" && echo none') == [
        'https://other.invalid',
        'none',
    ]


@pytest.mark.parametrize('linked', ['.kube', '.kube/config'])
def test_a_link_and_the_file_behind_it_are_covered(run, home, linked):
    (home / linked).rename(home / 'suite/dotted')
    (home / linked).symlink_to(os.path.relpath(home / 'suite/dotted', (home / linked).parent))
    line = 'server ~/.kube/config; server "$(realpath ~/.kube/config)"; echo https://new > ~/.kube/config; '
    assert run(f'{line}server "$(realpath ~/.kube/config)"') == [TESTS, TESTS, 'https://new']


def test_another_kubeconfig_of_the_user_in_that_folder_is_covered_too(run, home):
    write_kubeconfig(home / '.kube/prod', OWN)
    assert run('server ~/.kube/prod') == [TESTS]


def test_the_kubeconfig_by_the_password_database_is_covered_too(run, home, tmp_path, monkeypatch):
    monkeypatch.setattr(pwd, 'getpwuid', lambda _: SimpleNamespace(pw_dir=str(home)))
    assert run(f'server {home}/.kube/config', HOME=str(tmp_path)) == [TESTS]
    assert run('echo $HOME', HOME=str(tmp_path), **{launcher.SETUID_VARIABLE: '1'}) == [str(tmp_path)]


@pytest.fixture(params=['one file system', 'two'])
def place(request, tmp_path):
    """The folder for the covers."""
    with tempfile.TemporaryDirectory(dir='/dev/shm' if request.param == 'two' else tmp_path) as folder:
        yield Path(folder)


def test_each_change_of_the_file_is_one_of_the_cover(run, home, place):
    changes = (
        'echo https://a > config',
        'echo https://b > new; mv -n new config || true; mv new config',
        'sed -i s/b/c/ config; chmod 666 config; chown $(id -u) config',
        'mv config old; server -s config || mv old config',
        'rm config; server -s config || echo https://d > config',
        'ln -sf "$KUBECONFIG" config',
        'rm config; ln -s "$KUBECONFIG" config',
    )
    line = '; '.join(f'{change}; server config' for change in changes)
    assert run(f'cd ~/.kube; {line}', folder=place) == [*(f'https://{name}' for name in 'abccd'), TESTS, TESTS]
    assert os.listdir(home / '.kube') == ['config']


def test_a_call_that_fails_on_the_cover_fails_for_the_command(run):
    assert ' '.join(run('rm ~/.kube/config; rm ~/.kube/config')).endswith('No such file or directory')


@pytest.mark.parametrize('line', ['mv ~/.kube ~/away', 'mv ~/.kube/ ~/away', 'mv ~ ~/../away', 'rm -r ~/.kube'])
def test_the_file_cannot_be_taken_away_with_its_folder(run, line):
    assert ' '.join(run(line)).endswith('Device or resource busy')


@pytest.mark.needs('kubectl')
def test_kubectl_changes_the_cover_and_has_a_lock_of_its_own(run, home):
    (home / '.kube/config.lock').touch()
    line = 'unset KUBECONFIG; { kubectl config set-context b; kubectl config use-context b; } > /dev/null; '
    assert run(f'{line}kubectl config current-context') == ['b']
    assert sorted(os.listdir(home / '.kube')) == ['config', 'config.lock']


def test_kctl_gets_the_cover_although_it_leaves_the_filter(run, home):
    bare = f'env -i HOME={home} PYTHONPATH={os.getcwd()} {KCTL}'
    line = f'cd; {bare} config set-cluster work-0 --server=https://set > /dev/null; server .kube/config; '
    assert run(f'{line}{bare} config view --kubeconfig .kube/config | server') == ['https://set'] * 2


def test_the_file_stays_covered_when_it_and_its_folder_are_replaced_from_outside(start, home):
    with start('while read next; do server ~/.kube/config; done') as process:

        def server():
            print(file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        assert server() == TESTS
        write_kubeconfig(home / 'new', OWN).replace(home / '.kube/config')
        assert server() == TESTS
        (home / '.kube').rename(home / 'old')
        write_kubeconfig(home / '.kube/config', OWN)
        assert server() == TESTS


@pytest.mark.needs('root')
def test_a_process_of_another_user_gets_no_file_with_roots_rights(run):
    words = run('cd ~/.kube; setpriv --reuid=4242 cat config')
    assert ' '.join(words) == 'cat: config: Permission denied'


def test_an_orphan_is_covered_until_it_is_ended_with_the_command(run, home):
    orphan = f'{SERVER}trap "server ~/.kube/config; exit" TERM; echo $$ > ~/pipe; read end < ~/never'
    line = f'mkfifo ~/pipe ~/never; (true &); setsid sh -c {shlex.quote(orphan)} 2> /dev/null & cat ~/pipe'
    pid, last = run(line)
    assert last == TESTS
    assert not psutil.pid_exists(int(pid)) or psutil.Process(int(pid)).status() == psutil.STATUS_ZOMBIE


def test_a_command_whose_parent_is_killed_opens_no_file(start, home):
    with start('echo began; read next; read line < ~/.kube/config; echo "$line"') as process:
        assert process.stdout.readline() == 'began\n'
        process.kill()
        process.wait()
        assert 'Function not implemented' in process.communicate('\n')[0]


def test_the_command_gets_the_signals_and_decides_the_exit_code(start):
    with start('trap "exit 7" TERM; echo began; read next') as process:
        assert process.stdout.readline() == 'began\n'
        process.terminate()
        assert process.wait(60) == 7


def test_a_command_that_cannot_be_run_says_why(start, home):
    with start('', shell=str(home / 'suite/a.sh')) as process:
        assert process.communicate()[0] == f'kubeling: cannot run {home}/suite/a.sh: Permission denied.\n'
    assert process.returncode == covered.NOT_EXECUTABLE


@pytest.mark.parametrize('servers', [None, (), (TESTS,)], ids=['no folder', 'no server', "the test's server"])
def test_a_user_with_nothing_to_hide_gets_no_filter(start, home, servers, monkeypatch):
    monkeypatch.setattr(pwd, 'getpwuid', lambda _: SimpleNamespace(pw_dir=str(home)))
    (home / '.kube').rename(home / 'away')
    if servers is not None:
        write_kubeconfig(home / '.kube/config', *servers)
    with start('echo $PPID') as process:
        assert process.communicate()[0] == f'{os.getpid()}\n'


@pytest.fixture
def setuid(tmp_path):
    program = tmp_path / 'privileged'
    program.write_bytes(Path('/bin/sh').read_bytes())
    program.chmod(0o4755)
    return str(program)


@pytest.mark.needs('userns')
@pytest.mark.parametrize(('code', 'is_explained'), [(1, True), (0, False)])
def test_a_failure_names_the_programs_that_got_no_privileges(run, setuid, code, is_explained):
    said = ' '.join(run(f'{setuid} -c "exit {code}"', ORDINARY))
    assert (f'{setuid} got no privileges' in said and launcher.SETUID_VARIABLE in said) == is_explained, said


@pytest.mark.parametrize('cause', ['variable', 'program', 'seccomp'])
def test_without_the_filter_the_home_folder_has_links_and_the_command_is_told(run, setuid, tmp_path, cause):
    options, reason = {
        'variable': ({launcher.SETUID_VARIABLE: '1'}, f'{launcher.SETUID_VARIABLE} is set'),
        'program': ({'shell': setuid}, f'{setuid} needs privileges'),
    }.get(cause) or ({'prefix': denying('EPERM', cause)}, 'this machine allows no filter')
    *notice, folder, server = run('echo $HOME; server ~/.kube/config', **options)
    assert (folder, server) == (str(tmp_path / 'links'), TESTS)
    assert f'because {reason}' in ' '.join(notice)


def test_on_macos_there_is_no_filter(monkeypatch):
    monkeypatch.setattr(sys, 'platform', 'darwin')
    assert 'only Linux' in covered._obstacle('sh')


def test_a_command_of_a_cluster_has_the_real_home_in_each_form(home):
    before = state_of(home)
    line = f'{SERVER}cd ~/.kube; {{ echo $HOME; find ~/suite -type f; server config; }} > ~/new; mv ~/new ~/$0'
    forms = {'plain': {}, 'traced': {'time': 'real'}}
    with Cluster(nodes=0) as cluster:
        for name, options in forms.items():
            with cluster.run(['sh', '-c', line, name], **options):
                cluster.eventually((home / name).exists)
            assert (home / name).read_text().split() == [str(home), str(home / 'suite/a.sh'), 'https://127.0.0.1']
    assert state_of(home) == before


def test_a_command_as_a_pod_has_the_real_home_too(home):
    line = f'{SERVER}{{ echo $HOME; server ~/.kube/config; }} > ~/new; mv ~/new ~/seen'
    with Cluster(nodes=1) as cluster:
        cluster.apply(pod('web'))
        with cluster.run(['sh', '-c', line], as_pod='pod/web') as process:
            assert process.wait() == 0
    assert (home / 'seen').read_text().split() == [str(home), 'https://127.0.0.1']


def test_the_clusters_own_kubectl_needs_no_cover(home, tmp_path, monkeypatch):
    (tmp_path / 'kubectl').write_text(f'#!/bin/sh\n{SERVER}echo $HOME $PPID; server "$KUBECONFIG"')
    (tmp_path / 'kubectl').chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path), prepend=os.pathsep)
    with Cluster(nodes=0) as cluster:
        assert cluster.kubectl().split() == [str(home), str(os.getpid()), 'https://127.0.0.1']


def test_new_entries_in_a_home_of_links_are_kept(home):
    line = 'mkdir ~/new; echo kept > ~/new/file; touch ~/suite/done'
    with Cluster(nodes=0) as cluster, cluster.run(['sh', '-c', line], env={launcher.SETUID_VARIABLE: '1'}):
        cluster.eventually((home / 'suite/done').exists)
    assert (home / 'new/file').read_text() == 'kept\n'


def test_a_command_that_may_reach_the_users_cluster_gets_the_users_file(home):
    line = f'{SERVER}server ~/.kube/config > ~/new; mv ~/new ~/seen'
    with Cluster(nodes=0) as cluster, cluster.run(['sh', '-c', line], env={ALLOW_VARIABLE: '1'}):
        cluster.eventually((home / 'seen').exists)
    assert (home / 'seen').read_text() == f'{OWN}\n'


@pytest.mark.parametrize(
    ('program', 'error', 'text'), [('no-such', FileNotFoundError, 'no-such'), ('false', CommandFailed, 'code 1')]
)
def test_a_command_of_a_cluster_fails_as_it_does_without_a_cover(home, program, error, text):
    with pytest.raises(error, match=text), Cluster(nodes=0) as cluster, cluster.run([program]):
        cluster.eventually(lambda: False)


COUNTING = """
import os, pathlib, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
child = os.fork()
if not child:
    (pathlib.Path.home() / 'began').touch()
sender = signal.sigwaitinfo([signal.SIGTERM]).si_pid
if child:
    os.waitpid(child, 0)
    (pathlib.Path.home() / 'ended').write_text(f'{sender == os.getppid()} {signal.sigpending()}')
"""


def test_each_process_of_a_command_gets_one_sigterm_at_the_end_of_the_block(home):
    with Cluster(nodes=0) as cluster, cluster.run([sys.executable, '-ISc', COUNTING]):
        cluster.eventually((home / 'began').exists)
    assert (home / 'ended').read_text() == 'True set()'


DIAL = """
import os, socket
with socket.create_server(('127.34.0.1', 0)) as other:
    socket.create_connection(other.getsockname()).close()
with socket.create_connection(('127.33.0.9', 80)) as connection, open('new', 'wb') as file:
    connection.sendall(b'hello')
    file.write(connection.recv(99))
os.rename('new', 'answer')
"""


def test_a_covered_command_still_reaches_pods_at_private_addresses(home, tmp_path):
    with (
        agent(tmp_path / 'pki') as (address, credentials),
        guarding.guarded(target=Target(('127.33.0.0/16',), (address,), credentials)),
        Cluster(nodes=0) as cluster,
        cluster.run([sys.executable, '-ISc', DIAL], cwd=home),
    ):
        cluster.eventually((home / 'answer').exists)
    assert (home / 'answer').read_text() == '127.33.0.9:80 got hello'


def test_the_filters_thread_does_not_keep_the_guard_of_the_test_that_started_it(home):
    source = f"""
        import os
        from kubeling.guard.addresses.targets import Target
        from kubeling.testing import guarding
        for folder in ({str(home)!r}, {str(home / 'suite')!r}):
            os.environ['HOME'] = folder
            with guarding.guarded(target=Target(('127.33.0.0/16',))):
                os.system('echo ran')
    """
    assert subprocess.check_output([sys.executable, '-c', textwrap.dedent(source)], text=True) == 'ran\nran\n'


def test_an_inner_test_covers_its_command_and_ends_it_whole(run, home):
    source = f"""
        import os, sys
        from pathlib import Path
        from kubeling.testing import Cluster
        line = 'cmp ~/.kube/config $KUBECONFIG && echo $HOME > ~/seen && exec "$@"'
        with Cluster(nodes=0) as cluster, cluster.run(['sh', '-c', line, '-', sys.executable, '-ISc', {COUNTING!r}]):
            cluster.eventually((Path.home() / 'began').exists)
    """
    assert run(shlex.join([sys.executable, '-c', textwrap.dedent(source)])) == []
    assert [(home / name).read_text() for name in ('seen', 'ended')] == [f'{home}\n', 'True set()']


def test_each_of_two_nested_runs_finds_its_own_cluster_in_the_real_home(home):
    before = state_of(home)
    check = 'echo $HOME; find ~/suite -type f; cmp ~/.kube/config "$KUBECONFIG"; echo "$KUBECONFIG"'
    line = f'{shlex.join([*RUN, "sh", "-ec", check])}; {check}'
    words = subprocess.check_output([*RUN, 'sh', '-ec', line], text=True).split()
    assert words[:2] == words[3:5] == [str(home), str(home / 'suite/a.sh')]
    assert words[2] != words[5]
    assert state_of(home) == before


def test_the_command_is_covered_to_its_end_after_kctl_is_killed(home):
    before = state_of(home)
    line = f'{SERVER}trap "trap \'\' TERM; server ~/.kube/config; exit" TERM; echo began; read next'
    with subprocess.Popen([*RUN[:-1], '--pod-network=private', 'sh', '-c', line], **PIPES) as kctl:
        assert kctl.stdout.readline() == 'began\n'
        kctl.send_signal(signal.SIGKILL)
        assert kctl.stdout.read() == 'https://127.0.0.1\n'
    assert state_of(home) == before
