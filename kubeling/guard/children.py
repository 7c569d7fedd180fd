"""Passes the guard on to child processes, and reads what it has refused them."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path

from kubeling.guard.own import GUARD_VARIABLE, OwnCluster, default_kubeconfig

STARTUP = str(Path(__file__).with_name('startup'))
NAMES = (GUARD_VARIABLE, 'PYTHONPATH')
"""The variables that carry the guard."""
_REPORT_AND_FAIL = 'echo "$1" >> "$2"; echo "Kubeling refused $1" >&2; exit 1'


def with_guard(environment: Mapping[str, str], own: OwnCluster) -> dict[str, str]:
    """An environment in which Python refuses the user's own cluster."""
    plain = without_guard(environment)
    path = os.pathsep.join(filter(None, (STARTUP, plain.get('PYTHONPATH'))))
    return plain | {GUARD_VARIABLE: own.to_json(), 'PYTHONPATH': path}


def without_guard(environment: Mapping[str, str]) -> dict[str, str]:
    plain = {name: value for name, value in environment.items() if name != GUARD_VARIABLE}
    folders = plain.get('PYTHONPATH', '').split(os.pathsep)
    if folders == [STARTUP]:
        del plain['PYTHONPATH']
    elif STARTUP in folders:
        plain['PYTHONPATH'] = os.pathsep.join(folder for folder in folders if folder != STARTUP)
    return plain


def with_other_home(environment: Mapping[str, str], own: OwnCluster, home: Path) -> dict[str, str]:
    """An environment in which `~/.kube/config` is the file that KUBECONFIG names, for programs in any language.

    home:  a folder that gets a link to each other entry of the home folder. It may exist from an earlier call.
    """
    real = Path(environment.get('HOME') or Path.home())
    if default_kubeconfig(environment) not in own.files or 'KUBECONFIG' not in environment:
        return dict(environment)
    (home / '.kube').mkdir(parents=True, exist_ok=True)
    for entry in (*real.iterdir(), *(real / '.kube').iterdir()):
        link = home / entry.relative_to(real)
        if not os.path.lexists(link):
            link.symlink_to(environment['KUBECONFIG'] if os.path.realpath(entry) in own.files else entry.absolute())
    return {**environment, 'HOME': str(home)}


def write_dead_end(path: Path, report: str) -> None:
    """Write a kubeconfig for the time when no test cluster runs. Its login plugin reports each use, and fails."""
    attempt = 'the default kubeconfig to a process, while no test cluster was running'
    plugin = {
        'apiVersion': 'client.authentication.k8s.io/v1beta1',
        'command': '/bin/sh',
        'args': ['-c', _REPORT_AND_FAIL, 'sh', attempt, report],
    }
    name = 'no-test-cluster'
    document = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'current-context': name,
        'clusters': [{'name': name, 'cluster': {'server': 'https://127.0.0.1:0'}}],
        'users': [{'name': name, 'user': {'exec': plugin}}],
        'contexts': [{'name': name, 'context': {'cluster': name, 'user': name}}],
    }
    path.write_text(json.dumps(document))


def take_refusals(report: str) -> list[str]:
    """The lines that child processes have added to the report since the last call."""
    taken = Path(f'{report}.{os.getpid()}')
    try:
        os.rename(report, taken)  # a child that appends later makes a new file
    except FileNotFoundError:
        return []
    lines = taken.read_text(errors='replace').splitlines()
    taken.unlink()
    return lines
