"""The agent's `/images` routes, which `kctl image` calls through `nodes/proxy`.

    GET    /images                        the images of this node
    DELETE /images?image=NAME[&dryRun=1]  remove an image, or one of its tags
    POST   /images/pull?image=NAME        pull it
    POST   /images/missing                body: an image configuration; returns the indexes of the layers to send
    POST   /images/load?header=BYTES      body: an `Upload` in JSON of that length, followed by those layers

Pull and load respond with JSON lines: any number of {"progress": …}, then {"id": …} or {"error": …}.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import asdict
from pathlib import Path

import orjson
import structlog
from aiohttp import web
from pydantic import BaseModel, Field, NonNegativeInt, ValidationError

from kcore.mistakes import describe
from kcore.tasks import start_detached, stop
from knode.images.catalogue import Image
from knode.images.environments import ID_PREFIX, VENV_SCHEME
from knode.images.layers.stream import CHUNK_BYTES
from knode.images.reference import parse_reference
from knode.images.registry import manifests
from knode.images.registry.download import check_free_space
from knode.images.registry.installer import Incoming
from knode.images.registry.progress import Progress
from knode.images.registry.records import StoredImage
from knode.images.store import ImageOnDisk, ImageStore, InUse
from knode.node.errors import BadRequestError, ImageError, NotFoundError

log = structlog.get_logger('knode.images')

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
PROGRESS_PERIOD_S = 0.5
HEADER_BYTES_MAX = 2 * manifests.MANIFEST_BYTES_MAX
_ID = re.compile(r'(?:sha256:)?([0-9a-f]{12,64})')


class Upload(BaseModel):
    """The description of an image that precedes its layers in a load request."""

    config: str
    """The exact text of the image's configuration, whose digest is the image's id."""
    names: list[str] = Field(min_length=1)
    digest: str = Field(pattern=r'^(sha256:[0-9a-f]{64})?$')
    sizes: list[NonNegativeInt]
    """Size of every layer."""
    sent: set[int]
    """Indexes of the layers that follow, the lowest first."""


class ImageHandlers:
    """The HTTP handlers of the `/images` routes."""

    def __init__(self, store: ImageStore, in_use: InUse, venv_refusal: str = '') -> None:
        """venv_refusal: why this node builds no `venv:` image, for which pip runs on the machine; empty if it does."""
        assert store.registry is not None
        self._store = store
        self._registry = store.registry
        self._in_use = in_use
        self._venv_refusal = venv_refusal

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get('/images', self._list),
            web.delete('/images', _checked(self._remove)),
            web.post('/images/pull', _checked(self._pull)),
            web.post('/images/missing', _checked(self._missing)),
            web.post('/images/load', _checked(self._load)),
            *self._registry_routes(),
        ]

    def _registry_routes(self) -> list[web.RouteDef]:
        hosted = self._registry.place.hosted
        if hosted is None:
            return []
        from knode.images.registry import sharing  # noqa: PLC0415 — few clusters have a registry

        return sharing.routes(hosted.files)

    async def _list(self, request: web.Request) -> web.Response:
        in_use = self._in_use() or ()
        items = [{**asdict(image), 'in_use': not image.ids.isdisjoint(in_use)} for image in self._store.kept()]
        return web.json_response({'items': items})

    async def _remove(self, request: web.Request) -> web.Response:
        name = request.query.get('image', '')
        dry_run = 'dryRun' in request.query
        image, key = self._lookup(name)
        if key in image.tags and len(image.tags) > 1:
            if not dry_run:
                self._registry.records.untag(image.id, key)
            return web.json_response({'result': 'untagged'})
        in_use = self._in_use()
        if in_use is None:
            raise web.HTTPServiceUnavailable(text='the agent is still recovering its pods; try again')
        if not image.ids.isdisjoint(in_use):
            raise web.HTTPConflict(text=f'image "{name}" is in use; delete its pods first')
        if not dry_run:
            await self._store.remove(image)
        return web.json_response({'result': 'removed'})

    def _lookup(self, name: str) -> tuple[ImageOnDisk, str]:
        """The image with this name, id or id prefix, and the name in its full form."""
        images = self._store.kept()
        prefix = _ID.fullmatch(name)
        if prefix:
            key = next((image.id for image in images if image.id.startswith(f'sha256:{prefix[1]}')), '')
        elif name.startswith(ID_PREFIX):
            key = name
        elif name.startswith(VENV_SCHEME):
            environment = self._store.find(name)
            key = environment.id if environment else ''
        else:
            key = parse_reference(name).key
        for image in images:
            if key in image.ids or key in image.tags:
                return image, key
        raise NotFoundError(f'image "{name}" not found')

    async def _pull(self, request: web.Request) -> web.StreamResponse:
        name = request.query.get('image', '')
        if self._venv_refusal and name.startswith(VENV_SCHEME):
            raise ImageError(f'image "{name}" is refused: {self._venv_refusal}')
        pull = self._store.pull(name, stand_in=False)
        try:
            return await _report(request, pull.task, pull.status)
        finally:
            pull.release()

    async def _missing(self, request: web.Request) -> web.Response:
        config = manifests.config(await _read(request, request.content_length or 0))
        manifests.check_runnable(config, len(config.diff_ids))
        installer = await self._registry.installer()
        chain = manifests.chain_ids(config.diff_ids)
        await installer.store.verify(chain)
        return web.json_response({'missing': installer.missing(chain)})

    async def _load(self, request: web.Request) -> web.StreamResponse:
        try:
            upload = Upload.model_validate_json(await _read(request, int(request.query.get('header', 0))))
        except ValidationError as e:
            raise BadRequestError(f'the header of the image is invalid: {describe(e)}') from None
        text = upload.config.encode()
        references = [parse_reference(name) for name in upload.names]
        config = manifests.config(text)
        manifests.check_runnable(config, len(upload.sizes))
        chain = manifests.chain_ids(config.diff_ids)
        image = StoredImage(manifests.digest_of(text), config, chain, len(text) + sum(upload.sizes), loaded=True)
        installer = await self._registry.installer()
        progress = Progress()
        async with installer.store.draft() as directory:
            for index, size in enumerate(upload.sizes):
                if index in upload.sent:
                    await _receive(request, directory / str(index), size)

            async def fetch(index: int) -> Path:
                if index not in upload.sent:
                    raise ImageError('a layer was removed from the node during the upload; load the image again')
                progress.add(upload.sizes[index])
                return directory / str(index)

            incoming = Incoming(image, references, upload.digest, upload.sizes, fetch)
            task = start_detached(f'load {image.id}', installer.install(incoming, progress))
            try:
                return await _report(request, task, lambda: str(progress))
            finally:
                if not task.done():
                    await stop(task)


def _checked(handler: Handler) -> Handler:
    """Wrap a handler to answer its failures. The body is drained first, or a sending client would see no answer."""

    async def handle(request: web.Request) -> web.StreamResponse:
        try:
            return await handler(request)
        except (asyncio.IncompleteReadError, ConnectionError) as e:
            raise BadRequestError('the request body is truncated') from e
        except (ImageError, OSError) as e:
            await request.release()
            return web.Response(status=400 if isinstance(e, ImageError) else 500, text=str(e))

    return handle


async def _read(request: web.Request, size: int) -> bytes:
    if not 0 < size <= HEADER_BYTES_MAX:
        raise ImageError(f'the description of the image has {size} bytes; it must have 1 to {HEADER_BYTES_MAX}')
    return await request.content.readexactly(size)


async def _receive(request: web.Request, path: Path, size: int) -> None:
    check_free_space(path.parent, size)
    with path.open('wb') as file:
        for at in range(0, size, CHUNK_BYTES):
            file.write(await request.content.readexactly(min(CHUNK_BYTES, size - at)))


async def _report(
    request: web.Request, task: asyncio.Task[Image | StoredImage], status: Callable[[], str]
) -> web.StreamResponse:
    """Send progress until the task ends or the client disconnects."""
    response = web.StreamResponse(headers={'Content-Type': 'application/jsonl'})
    try:
        await response.prepare(request)
        while not (await asyncio.wait([task], timeout=PROGRESS_PERIOD_S))[0]:
            await response.write(orjson.dumps({'progress': status()}) + b'\n')
        try:
            result = {'id': task.result().id}
        except (ImageError, OSError) as e:
            result = {'error': str(e)}
        await response.write(orjson.dumps(result) + b'\n')
    except ConnectionError:
        log.info('image client disconnected', path=request.path)
    return response
