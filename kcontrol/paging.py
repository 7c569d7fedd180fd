"""Reads a collection from the API server in pages, because decoding a long list at once would hold the event loop."""

from collections.abc import AsyncIterator

from kclient.api import Client
from kclient.model import ObjectList
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

PAGE = 250
"""The most objects of one response."""


async def list_pages(
    client: Client, resource: Resource, namespace: str | None = None, *, metadata_only: bool = False
) -> AsyncIterator[ObjectList]:
    """The pages of one consistent list, at least one. Raises ApiError, also if the list's version expires meanwhile."""
    token = ''
    while True:
        page = await client.list(resource, namespace, limit=PAGE, continue_=token, metadata_only=metadata_only)
        yield page
        token = page.continue_
        if not token:
            return


async def list_in_pages(
    client: Client, resource: Resource, namespace: str | None = None, *, metadata_only: bool = False
) -> AsyncIterator[Obj]:
    """The objects of one consistent list. Raises ApiError, so a loop that ends has seen them all."""
    async for page in list_pages(client, resource, namespace, metadata_only=metadata_only):
        for obj in page.items:
            yield obj
