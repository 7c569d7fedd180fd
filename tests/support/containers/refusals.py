"""A command prefix that imitates a kernel without user namespaces."""

from __future__ import annotations

WITHOUT_NAMESPACES = (
    'unshare', '--map-user=4242', '--map-group=4242', '--keep-caps', 'sh', '-c',
    'echo 0 > /proc/sys/user/max_user_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all "$@"', '-',
)  # fmt: skip
"""A command prefix that forbids further namespaces. The limit belongs to a new user namespace, not to the machine."""
