"""The parts of a node with one user id that need no tracer. See `one_id`."""

import os

from knode.node.linux import host

APT_CONFIG = '/dev/.apt.conf'


def has_one_id() -> bool:
    """Whether the caller's user namespace has only one user id. Raises OSError."""
    return host.read_file('/proc/self/uid_map').split()[2:] == [b'1']


def environment() -> dict[str, str]:
    """Variables for an image with apt. It would change to its user `_apt`, and so have all of dpkg traced.

    Source: apt.conf(5).
    """
    if not os.access('/etc/apt', os.F_OK) or not os.access('/dev', os.W_OK):
        return {}
    host.replace_file(APT_CONFIG, b'APT::Sandbox::User "root";\n', mode=0o644, sync=False)
    return {'APT_CONFIG': APT_CONFIG}
