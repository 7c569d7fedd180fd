"""Decides whether this process may use the internals of aiohttp. See docs/decisions/0014.

They change even in patch releases, so they are used only on the releases that were tested. Code that uses one asks
`ALLOWED` first, and looks the name up only then: an import at the top of a module would fail on a release without it.
"""

import os

import aiohttp

TESTED_RELEASES = ('3.14.4', '3.14.5')
OPT_OUT_VARIABLE = 'KUBELING_PUBLIC_AIOHTTP'
"""If this variable is 1, a tested release is treated like any other."""
ALLOWED = aiohttp.__version__ in TESTED_RELEASES and os.environ.get(OPT_OUT_VARIABLE) != '1'


def fallback_notice() -> str:
    """The sentence by which reports say that the internals are not used; empty if they are."""
    if ALLOWED:
        return ''
    reason = f'{OPT_OUT_VARIABLE} is set' if aiohttp.__version__ in TESTED_RELEASES else 'it is not a tested release'
    return f'Kubeling uses only the public API of aiohttp {aiohttp.__version__}, because {reason} (kctl help install).'
