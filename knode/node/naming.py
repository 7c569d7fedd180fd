"""The names of things that a node or a cluster keeps on this machine outside its own directory."""

import hashlib
import os
from collections.abc import Iterable


def short_hash(text: str) -> str:
    return hashlib.sha256(os.fsencode(text)).hexdigest()[:16]


def pod_networks_name(servers: Iterable[str]) -> str:
    """The name of the pod networks that all agents with these API servers share on a machine."""
    return short_hash(min(servers))
