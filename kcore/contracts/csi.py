"""The names of CSI volumes on which the attach controller and the node agents agree. Source: pkg/volume/csi."""

import hashlib


def attachment_name(driver: str, handle: str, node: str) -> str:
    """The name of a VolumeAttachment. It follows from the content, so that creating it twice is harmless."""
    return f'csi-{hashlib.sha256(f"{handle}{driver}{node}".encode()).hexdigest()}'


def unique_name(driver: str, handle: str) -> str:
    """What a node's `volumesInUse` and `volumesAttached` call a volume."""
    return f'kubernetes.io/csi/{driver}^{handle}'
