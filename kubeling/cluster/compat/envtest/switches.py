"""The values of `kctl envtest --with`."""

from collections.abc import Collection

from kcore.bad_setting import BadSetting

SWITCHES = ('gc', 'controllers', 'pods')
"""The values of `--with`. Each includes those before it."""


def highest(given: Collection[str]) -> str:
    """The switch that includes all the given ones; empty if there are none. Raises BadSetting."""
    unknown = {*given} - {*SWITCHES}
    if unknown:
        raise BadSetting(f'--with takes {", ".join(SWITCHES)}, not {min(unknown)!r}')
    return max(given, key=SWITCHES.index, default='')
