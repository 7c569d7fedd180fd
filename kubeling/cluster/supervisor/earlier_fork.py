"""Restarts the single process of a supervisor of 0.4.0 after the files were replaced. See `kcore.replaced_files`.

That fork imports `pod_ends` before it looks for a newer release, so `pod_ends` has to look in its place.
The `kcore` that this module imports is that of 0.4.0.
"""

from __future__ import annotations

import gc
from types import GeneratorType

from kcore.replaced_files import restart_stale_fork


def restart() -> None:
    """Go on in a new interpreter, if this process is such a fork."""
    # The import runs within `kcore.imports.quickly`, which has pointed SSL_CERT_FILE at an empty file. The new
    # interpreter would inherit that. Only the suspended generator knows the earlier value, and closing it restores it.
    for candidate in gc.get_objects():
        if type(candidate) is GeneratorType and candidate.__name__ == '_without_ca_bundle':
            candidate.close()
    restart_stale_fork()
