"""The kubeconfigs that a test's command gets in place of the user's; see `kubeling.guard.home`.

A filter leads other programs to them. Kubeling's own programs run outside that filter, and look them up here.
"""

import os
from pathlib import Path

COVER_VARIABLE = 'KUBELING_COVER'
"""The variable with a JSON object that has the cover of each covered path."""


def covered(path: Path) -> Path:
    """The file to read or write for the path of a kubeconfig."""
    if COVER_VARIABLE not in os.environ:
        return path
    import json  # noqa: PLC0415 — each `kctl` imports this module

    real = os.path.realpath(path)
    covers = json.loads(os.environ[COVER_VARIABLE])
    return next((Path(cover) for file, cover in covers.items() if os.path.realpath(file) == real), path)
