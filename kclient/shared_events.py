"""Decodes a watch event once for several clients of one process, such as the controllers and the scheduler."""

from kclient.api import Client, decode_event
from kcore.caches import sized_cache
from kcore.meta.gvk import Resource

SHARED_EVENTS_MAX = 256
"""How many events a watch may lag behind another, and still get the objects that were decoded for that one."""


def share_events(r: Resource, *clients: Client) -> None:
    """Let the watches of these clients and their views get one decoded object for the same recent event of a resource.

    Each watch still has its own connection and pace. All their informers of the resource must have the same transform.
    """
    decode = sized_cache(SHARED_EVENTS_MAX)(decode_event)
    for client in clients:
        client.decoders[r] = decode
