"""What the /dev of every container has. Source: OCI runtime-spec config-linux.md."""

DEFAULT_DEVICES = {'null': (1, 3), 'zero': (1, 5), 'full': (1, 7), 'random': (1, 8), 'urandom': (1, 9), 'tty': (5, 0)}
"""The devices of every container, with their numbers. Not ptmx, which looks for `pts` beside its node."""
DEV_LINKS = {
    'fd': '/proc/self/fd',
    'stdin': '/proc/self/fd/0',
    'stdout': '/proc/self/fd/1',
    'stderr': '/proc/self/fd/2',
    'ptmx': 'pts/ptmx',
}
