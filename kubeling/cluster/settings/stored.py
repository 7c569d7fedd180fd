"""The settings as JSON: in cluster.json, and in the index of a saved cluster.

A missing key stands for `Setting.if_absent`, so a new setting needs no migration.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Setting, Value
from kubeling.cluster.settings.model import REMEMBERED, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides

_RELEASED_KEYS = """
    stores nodes apis managers port_base name image_sources registry_mirrors insecure_registries storage shared_api_port
    simulated_nodes machine_programs backup_schedule backup_dir backup_keep backup_passphrase_file backup_copy_dir
    backup_command without pod_network pod_range service_range published mounts component_pods devices registry
    registry_port node_names single_process
"""
_RELEASED_MACHINE_KEYS = f'{_RELEASED_KEYS} tls_sans network labels taints disable_agent'
"""The keys that release 0.2.1 writes. These two lists never grow."""


def to_json(settings: ClusterSettings, *, is_machine: bool) -> dict[str, Value]:
    """The settings in cluster.json.

    A key that is newer than release 0.2.1 is written only if it is needed. The supervisor of an earlier release may
    still be running, and it refuses a file with a key that it does not know.
    """
    always = (_RELEASED_MACHINE_KEYS if is_machine else _RELEASED_KEYS).split()
    values = Overrides.of(settings).by_name
    return {name: value for name, value in values.items() if name in always or value != REMEMBERED[name].if_absent}


def from_json(stored: Mapping[str, object]) -> ClusterSettings:
    """Read the settings, and ignore other keys. Raises ValueError for a value of the wrong type."""
    values = {name: setting.from_json(stored.get(name, setting.if_absent)) for name, setting in REMEMBERED.items()}
    return Overrides(values).applied_to(ClusterSettings())


def travelling(settings: ClusterSettings) -> Overrides:
    """The settings that a saved cluster passes on to its copies."""
    return Overrides.of(settings).where(lambda setting: setting.travels)


def saved_value(setting: Setting, stored: object) -> Value:
    """Read one setting of a saved cluster, which may be a stranger's file. Raises ValueError."""
    value = setting.from_json(stored)
    if value in (setting.default, setting.if_absent):
        return value
    items = value if isinstance(value, tuple) else (value,)
    if len(items) > setting.saved_items_max:
        raise ValueError(f'it has more than {setting.saved_items_max} items')
    if not all(re.fullmatch(setting.saved_pattern, item) for item in items if isinstance(item, str)):
        raise ValueError(f'it does not match {setting.saved_pattern}')
    try:
        setting.validate(value)
    except ClusterError as e:
        raise ValueError(str(e).removesuffix('.')) from None
    return value
