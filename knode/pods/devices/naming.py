"""How a node names its devices, and marks the ResourceSlices of the declared ones."""

DECLARED_LABEL = ('kubeling.dev/declared', 'true')
"""The label of the ResourceSlices that an agent writes for the devices in its node's settings."""


def id_of(driver: str, pool: str, device: str) -> str:
    return f'{driver}/{pool}/{device}'
