"""Carries the protecting settings of components, such as the audit log, from a cluster to its restored directory.

cluster.json does not have them: they come from kubeling.yaml, or from the variables of the command that has started
the cluster. A restore writes them to a new kubeling.yaml, and never changes a file of the user.
"""

import os
from collections.abc import Mapping

import orjson

from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import configfile
from kubeling.cluster.settings.layout import CONFIG_FILE, Layout
from kubeling.cluster.settings.protection import OF_COMPONENTS

Guards = dict[str, dict[str, str]]
"""The texts of settings, by their sections and keys in kubeling.yaml."""
PROGRAMS = 'machine-programs'


def of_cluster(layout: Layout, env: Env) -> Guards:
    """The protecting settings that the components of a data directory run with. Raises ClusterError, OSError."""
    variables = configfile.variables(layout.data, env) | supervisors.guards(layout, env)
    found: Guards = {}
    for role in configfile.SECTIONS:
        for key in OF_COMPONENTS[role]:
            text = variables.get(configfile.variable_of(role, key))
            if text:
                found.setdefault(role, {})[key] = text
    return found


def parse(stored: Mapping[str, Mapping[str, str]]) -> Guards:
    """Read the settings in the head of a backup. Raises ValueError, TypeError, AttributeError."""
    for role, section in stored.items():
        for key, text in section.items():
            if key not in OF_COMPONENTS.get(role, ()) or not text.isprintable():
                raise ValueError(f'{role}.{key} is no protecting setting')
    return {role: dict(section) for role, section in stored.items()}


def refuse_programs(guards: Guards) -> bool:
    """Whether a component had `machine-programs: refuse`, for which a cluster has an option."""
    return any(section.get(PROGRAMS) == 'refuse' for section in guards.values())


def to_write(guards: Guards, layout: Layout, env: Env) -> str:
    """The text of the kubeling.yaml that a restored directory needs; empty if it needs none.

    Raises ClusterError if the directory has such a file, and that lacks a setting. Raises OSError.
    """
    present = configfile.variables(layout.data, env)
    lines = []
    for role in configfile.SECTIONS:
        given = {PROGRAMS, *layout.settings.flags_of(role, 1)}
        lacking = [
            f'  {key}: {orjson.dumps(text).decode()}'
            for key, text in guards.get(role, {}).items()
            if key not in given and configfile.variable_of(role, key) not in present
        ]
        lines += [f'{role}:', *lacking] if lacking else []
    file = layout.data / CONFIG_FILE
    if lines and os.path.lexists(file):
        raise ClusterError(
            '\n'.join([f'the original had protecting settings that {file} lacks. Add them, and restore again:', *lines])
        )
    return ''.join(f'{line}\n' for line in lines)
