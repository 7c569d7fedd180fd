"""The command line. What its commands do is in `kubeling`."""

import sys

from kcore.released import Finder

_TESTING = ('clock', 'faults', 'machine', 'nodes', 'stores')
MOVED = {
    'kctl.local.components': 'kubeling.cluster.settings.components',  # a running supervisor pickles its classes
    'kctl.pytest_plugin': 'kubeling.pytest_plugin',
    **{f'kctl.testing.{name}': f'kubeling.testing.{name}' for name in _TESTING},
}
"""The new name of each module that earlier versions of Kubeling had under `kctl`. See `kcore.released`."""

sys.meta_path.append(Finder(MOVED))
