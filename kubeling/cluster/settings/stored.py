"""The settings as JSON: in cluster.json, and in the index of a saved cluster.

A missing key stands for `Setting.if_absent`, so a new setting needs no migration.
"""

import re
from collections.abc import Mapping

from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Setting, Value
from kubeling.cluster.settings.model import REMEMBERED, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides

FALLBACK = ('registry', 'catalogue')
"""The image sources that older files have if the user had named none."""


def to_json(settings: ClusterSettings) -> Mapping[str, Value]:
    """The settings in cluster.json."""
    return Overrides.of(settings).by_name


def from_json(stored: Mapping[str, object]) -> ClusterSettings:
    """Read the settings, and ignore other keys. Raises ValueError for a value of the wrong type."""
    stored = converted(stored)
    values = {name: setting.from_json(stored.get(name, setting.if_absent)) for name, setting in REMEMBERED.items()}
    return Overrides(values).applied_to(ClusterSettings())


def converted(stored: Mapping[str, object]) -> Mapping[str, object]:
    """Drop the former default of `image_sources` from a file that was written before `stand_in_files` existed."""
    is_former_default = 'stand_in_files' not in stored and stored.get('image_sources') == list(FALLBACK)
    return {name: value for name, value in stored.items() if not (is_former_default and name == 'image_sources')}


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
