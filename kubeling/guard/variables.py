"""The variables that pass the guard on to a child process."""

import os
from collections.abc import Mapping

from .own import GUARD_VARIABLE, OwnCluster

STARTUP = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'startup')
NAMES = (GUARD_VARIABLE, 'PYTHONPATH')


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
