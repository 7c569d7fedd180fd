"""Gives child processes a home folder and a default kubeconfig that are harmless, and reads their refusals."""

import json
import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from kubeling.guard.own import OwnCluster, default_kubeconfig

_REPORT_AND_FAIL = 'echo "$1" >> "$2"; echo "Kubeling refused $1" >&2; exit 1'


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


def keep_new_entries(home: Path, real: Path) -> None:
    """Copy to the real home folder what a command has put into that of `with_other_home`. Raises OSError."""
    for entry in (*home.iterdir(), *home.glob('.kube/*')) if home.exists() else ():
        name = entry.relative_to(home)
        target = real / name
        if str(name) in {'.kube', '.kube/config'} or (entry.is_symlink() and os.path.lexists(target)):
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.copytree(entry, target, symlinks=True, dirs_exist_ok=True)
        elif entry.is_file() or (entry.is_symlink() and entry.readlink() != target):
            shutil.copy2(entry, target, follow_symlinks=False)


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
