"""Refuses Kubeling in the place of the real thing. A comparison with itself would agree in everything.

A version proves nothing, because Kubeling's programs and servers give that of upstream.
"""

import functools
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

from kcore.meta.objects import Obj, get_path, name_of
from kubeling.cluster.errors import ClusterError

HELP_TIMEOUT_S = 30.0
_OUR_NAMES = re.compile(r'\b(Kubeling|kctl|kapi|kstore|kcontrol)\b(?![/-])')
"""How our programs call themselves. A real program may print its path, which can have such a word."""


@functools.cache
def require_real_program(program: Path | str) -> None:
    """Raises ClusterError if a program is Kubeling's. The program is asked, so a link or a wrapper hides nothing."""
    try:
        done = subprocess.run([program, '--help'], input=b'', capture_output=True, check=False, timeout=HELP_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ClusterError(f'cannot run `{program} --help`: {error}') from error
    first_line = done.stdout.decode(errors='replace').lstrip().partition('\n')[0]
    if _OUR_NAMES.search(first_line):
        raise ClusterError(f'{program} is Kubeling, and a comparison needs the real program')


def require_real_cluster(version: Obj, nodes: Iterable[Obj] = ()) -> None:
    """Raises ClusterError unless the body of `/version` is that of a Go program, or if one of the nodes is ours."""
    if not re.match(r'go\d', version.get('goVersion', '')):
        raise ClusterError('its API server is Kubeling or another stand-in, and a comparison needs the real one')
    for node in nodes:
        if 'kubeling' in (get_path(node, 'status.nodeInfo.kubeletVersion') or ''):
            raise ClusterError(f'its node {name_of(node)} is Kubeling, and a comparison needs a real kubelet')
