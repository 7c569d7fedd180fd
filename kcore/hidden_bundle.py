"""Gives the CA bundle back to a fork of an earlier release that restarts within `kcore.imports.quickly`.

That block points SSL_CERT_FILE at an empty file, which the new interpreter would inherit. This is a module of its own,
because the fork has the earlier `kcore.imports` loaded. See `kcore.replaced_files`.
"""

from __future__ import annotations

import gc
from types import GeneratorType


def restore() -> None:
    """Restore SSL_CERT_FILE by closing the block's suspended generator, which alone knows the earlier value."""
    gc.unfreeze()  # frozen objects are not listed
    for candidate in gc.get_objects():
        if type(candidate) is GeneratorType and candidate.__name__ == '_without_ca_bundle':
            candidate.close()
