"""A machine and a far host, as two network namespaces with a link between them."""

import contextlib
import subprocess

FAR = '198.51.100.2'
MACHINE = '198.51.100.1'


def _holding(*command):
    """A process that keeps the namespaces of `command` until its input ends."""
    pipes = {'stdin': subprocess.PIPE, 'stdout': subprocess.PIPE}
    process = subprocess.Popen([*command, 'sh', '-c', 'echo; exec cat'], **pipes)
    assert process.stdout.readline()
    return process


def _inside(process):
    return 'nsenter', '--preserve-credentials', '-U', '-n', '-t', str(process.pid)


@contextlib.contextmanager
def two_hosts():
    """Yield the prefixes that run a command on the machine and on the far host."""
    with _holding('unshare', '-rn') as machine, _holding(*_inside(machine), 'unshare', '-n') as far:
        for where, words in (
            (machine, 'link set lo up'),
            (machine, 'link add type veth'),
            (machine, f'link set veth1 netns {far.pid}'),
            (machine, f'address add {MACHINE}/24 dev veth0'),
            (machine, 'link set veth0 up'),
            (far, f'address add {FAR}/24 dev veth1'),
            (far, 'link set veth1 up'),
        ):
            subprocess.run([*_inside(where), 'busybox', 'ip', *words.split()], check=True)
        yield _inside(machine), _inside(far)
