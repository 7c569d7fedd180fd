"""Where test clusters share the images that they pull. The cache itself is `knode.images.registry.cache`."""

import os

from kcore.folders import user_folder

VARIABLE = 'KNODE_PULL_CACHE'


def directory() -> str:
    """The user's choice, or else a folder in the user's cache. Empty for no cache."""
    if VARIABLE in os.environ:
        return os.environ[VARIABLE] and os.path.abspath(os.environ[VARIABLE])
    return str(user_folder('XDG_CACHE_HOME', '.cache') / 'pulls')


def variables() -> dict[str, str]:
    """The environment with which the nodes of a new cluster use the cache."""
    return {VARIABLE: directory()}
