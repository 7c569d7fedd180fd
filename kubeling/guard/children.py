"""Gives child processes a default kubeconfig that is harmless, and reads their refusals."""

import json
import os
from collections.abc import Collection, Mapping
from pathlib import Path

from kubeling.guard.discovery import servers_in
from kubeling.guard.home.cover import Cover, default_kubeconfigs, home_of, new_cover
from kubeling.guard.own import content_of, kubeconfig_files

_REPORT_AND_FAIL = 'echo "$1" >> "$2"; echo "Kubeling refused $1" >&2; exit 1'


def cover_for(environment: Mapping[str, str], own: Collection[str], folder: Path) -> Cover | None:
    """Cover the user's kubeconfigs in the home folder with the file that KUBECONFIG names. Raises OSError.

    None if no `~/.kube/config` has a server that the command must not reach.

    own:     the real paths of the user's kubeconfigs.
    folder:  gets the covers.
    """
    of_test = kubeconfig_files(environment)[0]
    allowed = set(servers_in(of_test))
    defaults = [file for file in default_kubeconfigs(environment) if set(servers_in(str(file))) - allowed]
    if not defaults:
        return None
    home = home_of(environment)
    entries = (*home.glob('.kube/*'), *home.glob('*'))
    others = [entry for entry in entries if os.path.realpath(entry) in own]
    return new_cover([*defaults, *others], content_of(of_test), folder)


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
