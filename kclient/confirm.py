"""Reads that confirm a cached fact with the API server, just before a step that cannot be undone.

A cache can lag behind the server for any time, and the caches of two resources can lag by different times. So a write
is conditional on the version of the object that it changes, and each fact about another object is confirmed here.
A read that fails raises an ApiError, and so never passes for an absence.
"""

from kclient.api import Client
from kclient.errors import Conflict, NotFound, failure
from kcore.contracts.owners import OWNERS_CORRECTED
from kcore.features.choice import RELEASE_PATH
from kcore.meta.gvk import BadNameError, Resource
from kcore.meta.objects import Obj, key_of, name_of, namespace_of


async def read(client: Client, r: Resource, name: str, namespace: str | None = None) -> Obj | None:
    """The object that has this name now; None if the server says that there is none.

    Raises NotFound if the server does not serve the resource, which says nothing about its objects.
    """
    try:
        r.object_path(namespace, name)
    except BadNameError:  # a reference can hold any text
        return None
    try:
        return await client.get(r, name, namespace)
    except NotFound as e:
        if (e.status.get('details') or {}).get('name'):
            return None
        raise


async def confirm_version(client: Client, r: Resource, obj: Obj) -> None:
    """Raise Conflict unless the server has exactly this version of the object."""
    await _confirm_fields(client, r, obj, ('uid', 'resourceVersion'))


async def confirm_spec(client: Client, r: Resource, obj: Obj) -> None:
    """Raise Conflict if the object was deleted or its spec has changed. A spec's change shows in `generation`."""
    await _confirm_fields(client, r, obj, ('uid', 'generation', 'deletionTimestamp'))


async def confirm_absent(client: Client, r: Resource, name: str, namespace: str | None = None) -> None:
    """Raise Conflict if an object has this name."""
    found = await read(client, r, name, namespace)
    if found is not None:
        raise outdated_error(r, found)


async def are_owners_corrected(client: Client) -> bool:
    """Whether the owner references that earlier releases stored have been corrected. Their servers do not say so."""
    try:
        return (await client._json('GET', RELEASE_PATH)).get(OWNERS_CORRECTED) is True
    except NotFound:  # upstream's API server
        return True


def outdated_error(r: Resource, obj: Obj) -> Conflict:
    """The error for an object that the cache does not show as the server has it."""
    return Conflict(failure(409, 'Conflict', f'the cache of {r} is behind for {key_of(obj)}'))


async def _confirm_fields(client: Client, r: Resource, obj: Obj, fields: tuple[str, ...]) -> None:
    found = await read(client, r, name_of(obj), namespace_of(obj) or None)
    if found is None or any(found['metadata'].get(field) != obj['metadata'].get(field) for field in fields):
        raise outdated_error(r, obj)
