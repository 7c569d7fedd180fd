"""The routes of the OCI distribution API. Source: opencontainers/distribution-spec 1.1; `_catalog` is Docker's."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any

import orjson
import structlog
from aiohttp import web
from aiohttp.http import HttpProcessingError

from kcore.env import is_full
from knode.images.reference import NAME_CHARS_MAX, REPOSITORY, TAG
from knode.images.registry.manifests import DIGEST, INDEX_MEDIA_TYPES, MANIFEST_BYTES_MAX
from kubeling.build.registry import documents
from kubeling.build.registry.access import refuse_pages
from kubeling.build.registry.errors import Refusal
from kubeling.build.registry.storage import Storage
from kubeling.build.registry.uploads import Upload, Uploads, require_free_space

log = structlog.get_logger('kctl.registry')

SILENCE_S = 60.0
"""Longest pause within the body of a request."""
_PATH = re.compile(r'/v2/(.+)/(manifests|blobs/uploads|blobs|tags(?=/list$)|referrers)/([^/]*)')
_RANGE = re.compile(r'(\d{1,18})-(\d{1,18})', re.ASCII)
_HEADERS = {'Docker-Distribution-API-Version': 'registry/2.0', 'X-Content-Type-Options': 'nosniff'}
Handler = Callable[[web.Request, str, str], Awaitable[web.StreamResponse]]
"""A route's handler. It gets the request, the repository's name, and the last part of the path."""


class Api:
    """Answers the requests to the cluster's image registry."""

    def __init__(self, storage: Storage, uploads: Uploads, names: Sequence[str] = ()) -> None:
        """names: those that the registry has besides localhost."""
        self._names = names
        self._storage = storage
        self._uploads = uploads
        self._routes: Mapping[str, Mapping[str, Handler]] = {
            'manifests': {'GET': self._get_manifest, 'PUT': self._put_manifest, 'DELETE': self._delete_manifest},
            'blobs': {'GET': self._get_blob, 'DELETE': self._delete_blob},
            'blobs/uploads': {
                'POST': self._begin,
                'GET': self._status,
                'PATCH': self._append,
                'PUT': self._finish,
                'DELETE': self._cancel,
            },
            'tags': {'GET': self._tags},
            'referrers': {'GET': self._referrers},
        }

    async def handle(self, request: web.Request) -> web.StreamResponse:
        try:
            refuse_pages(request.headers, self._names)
            response = await self._route(request)
        except Refusal as e:
            response = _refused(e)
        except OSError as e:
            log.warning('request failed', method=request.method, path=request.path, err=str(e))
            response = _refused(Refusal(507 if is_full(e) else 500, 'UNKNOWN', e.strerror or str(e)))
        response.headers.update(_HEADERS)
        return response

    async def _route(self, request: web.Request) -> web.StreamResponse:
        method = 'GET' if request.method == 'HEAD' else request.method
        if method == 'GET' and request.path in {'/v2', '/v2/'}:
            return _json({})
        if method == 'GET' and request.path == '/v2/_catalog':
            return _page(request, {}, 'repositories', self._storage.repositories())
        found = _PATH.fullmatch(request.path)
        if found is None:
            raise Refusal(404, 'UNSUPPORTED', 'this is no path of the OCI distribution API')
        name, kind, last = found.groups()
        handler = self._routes[kind].get(method)
        if handler is None:
            raise Refusal(405, 'UNSUPPORTED', f'this path takes {", ".join(self._routes[kind])}')
        return await handler(request, _name(name), last)

    async def _get_manifest(self, request: web.Request, name: str, target: str) -> web.Response:
        stored = self._storage.manifest(name, target) if _is_target(target) else None
        if stored is None:
            raise _no_manifest(name, target)
        headers = {'Content-Type': stored.document.media_type, 'Docker-Content-Digest': stored.document.digest}
        return web.Response(body=stored.document.text, headers=headers)

    async def _put_manifest(self, request: web.Request, name: str, target: str) -> web.Response:
        tags = request.query.getall('tag', []) if ':' in target else [target]
        if not all(map(TAG.fullmatch, tags)):
            raise Refusal(400, 'MANIFEST_INVALID', 'a tag has up to 128 letters, digits, `_`, and later `.` and `-`')
        text = bytearray()
        async for chunk in _body(request):
            text += chunk
            if len(text) > MANIFEST_BYTES_MAX:
                raise Refusal(413, 'MANIFEST_INVALID', f'a manifest may have {MANIFEST_BYTES_MAX} bytes')
        document = documents.parse(bytes(text), request.headers.get('Content-Type', '').partition(';')[0].strip())
        if ':' in target and _digest(target) != document.digest:
            raise Refusal(400, 'DIGEST_INVALID', f'the manifest has the digest {document.digest}')
        require_free_space(self._uploads.directory, len(text))
        self._storage.put_manifest(name, document, tags)
        log.info('manifest pushed', repository=name, tags=tags, digest=document.digest)
        response = _created(name, 'manifests', document.digest)
        if document.subject:
            response.headers['OCI-Subject'] = document.subject
        if tags and ':' in target:
            response.headers['OCI-Tag'] = ', '.join(tags)
        return response

    async def _delete_manifest(self, request: web.Request, name: str, target: str) -> web.Response:
        if not (_is_target(target) and self._storage.delete_manifest(name, target)):
            raise _no_manifest(name, target)
        return web.Response(status=202)

    async def _get_blob(self, request: web.Request, name: str, digest: str) -> web.StreamResponse:
        file = await self._storage.blob(name, _digest(digest))
        if file is None:
            raise _no_blob(name, digest)
        return web.FileResponse(file, headers={'Docker-Content-Digest': digest})

    async def _delete_blob(self, request: web.Request, name: str, digest: str) -> web.Response:
        if not self._storage.delete_blob(name, _digest(digest)):
            raise _no_blob(name, digest)
        return web.Response(status=202)

    async def _begin(self, request: web.Request, name: str, session: str) -> web.Response:
        query = request.query
        if session:
            raise Refusal(405, 'UNSUPPORTED', 'an upload goes on with PATCH or PUT')
        if query.get('digest-algorithm', 'sha256') != 'sha256':
            raise Refusal(400, 'DIGEST_INVALID', 'this registry takes only sha256 digests')
        if 'mount' in query:
            digest = _digest(query['mount'])
            for source in [_name(query['from'])] if query.get('from') else self._storage.repositories():
                if await self._storage.blob(source, digest):
                    self._storage.link(name, digest)
                    return _created(name, 'blobs', digest)
        upload = self._uploads.begin(name)
        if 'digest' not in query:
            return _progress(202, upload)
        try:
            return await self._finish(request, name, upload.path.name)
        finally:
            self._uploads.end(upload)

    async def _status(self, request: web.Request, name: str, session: str) -> web.Response:
        return _progress(204, self._uploads.find(name, session))

    async def _append(self, request: web.Request, name: str, session: str) -> web.Response:
        upload = self._uploads.find(name, session)
        with self._uploads.using(upload):
            await _receive(request, upload)
        return _progress(202, upload)

    async def _finish(self, request: web.Request, name: str, session: str) -> web.Response:
        upload = self._uploads.find(name, session)
        digest = _digest(request.query.get('digest', ''))
        with self._uploads.using(upload):
            await _receive(request, upload)
            try:
                if upload.digest != digest:
                    raise Refusal(400, 'DIGEST_INVALID', f'the {upload.size} bytes have the digest {upload.digest}')
                await self._storage.env.disk.offload(upload.sync)
                self._storage.put_blob(name, digest, upload.path)
            finally:
                self._uploads.end(upload)
        return _created(name, 'blobs', digest)

    async def _cancel(self, request: web.Request, name: str, session: str) -> web.Response:
        upload = self._uploads.find(name, session)
        with self._uploads.using(upload):
            self._uploads.end(upload)
        return web.Response(status=204)

    async def _tags(self, request: web.Request, name: str, _: str) -> web.Response:
        if name not in self._storage.repositories():
            raise Refusal(404, 'NAME_UNKNOWN', f'there is no repository {name}')
        return _page(request, {'name': name}, 'tags', self._storage.tags(name))

    async def _referrers(self, request: web.Request, name: str, digest: str) -> web.Response:
        subject = _digest(digest)
        found = [one.document.descriptor for one in self._storage.manifests(name) if one.document.subject == subject]
        wanted = request.query.get('artifactType')
        if wanted:
            found = [descriptor for descriptor in found if descriptor.get('artifactType') == wanted]
        response = _json(
            {'schemaVersion': 2, 'mediaType': INDEX_MEDIA_TYPES[0], 'manifests': found}, INDEX_MEDIA_TYPES[0]
        )
        if wanted:
            response.headers['OCI-Filters-Applied'] = 'artifactType'
        return response


async def _receive(request: web.Request, upload: Upload) -> None:
    """Append the body to an upload. Without a Content-Range it is a stream, as Docker sends it."""
    text = request.headers.get('Content-Range')
    if text:
        found = _RANGE.fullmatch(text)
        if found is None or int(found[1]) != upload.size:
            raise Refusal(416, 'BLOB_UPLOAD_INVALID', f'the next Content-Range must be {upload.size}-END')
        if request.content_length not in {None, int(found[2]) + 1 - upload.size}:
            raise Refusal(400, 'SIZE_INVALID', 'the Content-Length is not the length of the Content-Range')
    require_free_space(upload.path.parent, request.content_length or 0)
    await upload.add(_body(request))


async def _body(request: web.Request) -> AsyncIterator[bytes]:
    while True:
        try:
            async with asyncio.timeout(SILENCE_S):
                chunk = await request.content.readany()
        except TimeoutError:
            raise Refusal(408, 'SIZE_INVALID', f'no byte of the body has arrived for {SILENCE_S:g} s') from None
        except ConnectionError, HttpProcessingError, web.RequestPayloadError:
            raise Refusal(400, 'SIZE_INVALID', 'the body is incomplete') from None
        if not chunk:
            return
        yield chunk


def _name(text: str) -> str:
    if len(text) > NAME_CHARS_MAX or not REPOSITORY.fullmatch(text):
        why = f'a name has up to {NAME_CHARS_MAX} small letters and digits, with `/`, `.`, `_` or `-` between them'
        raise Refusal(400, 'NAME_INVALID', why)
    return text


def _digest(text: str) -> str:
    if not DIGEST.fullmatch(text):
        raise Refusal(400, 'DIGEST_INVALID', 'a digest must be sha256: and 64 small hexadecimal digits')
    return text


def _is_target(text: str) -> bool:
    """Whether a manifest may have this tag or digest. Raises Refusal for a malformed digest."""
    return bool(_digest(text) if ':' in text else TAG.fullmatch(text))


def _no_manifest(name: str, target: str) -> Refusal:
    return Refusal(404, 'MANIFEST_UNKNOWN', f'{name} has no manifest {target}')


def _no_blob(name: str, digest: str) -> Refusal:
    return Refusal(404, 'BLOB_UNKNOWN', f'{name} has no blob {digest}')


def _page(request: web.Request, fields: Mapping[str, str], key: str, names: list[str]) -> web.Response:
    """The part of a sorted list that the parameters `last` and `n` select."""
    later = [name for name in names if name > request.query.get('last', '')]
    text = request.query.get('n', str(len(later)))
    if not re.fullmatch(r'[0-9]{1,18}', text):
        raise Refusal(400, 'UNSUPPORTED', 'n must be a number of entries')
    page = later[: int(text)]
    response = _json({**fields, key: page})
    if 0 < len(page) < len(later):
        response.headers['Link'] = f'<{request.rel_url.update_query(last=page[-1])}>; rel="next"'
    return response


def _progress(status: int, upload: Upload) -> web.Response:
    headers = {
        'Location': f'/v2/{upload.name}/blobs/uploads/{upload.path.name}',
        'Docker-Upload-UUID': upload.path.name,
        'Range': f'0-{max(upload.size - 1, 0)}',
    }
    return web.Response(status=status, headers=headers)


def _created(name: str, kind: str, digest: str) -> web.Response:
    return web.Response(
        status=201, headers={'Location': f'/v2/{name}/{kind}/{digest}', 'Docker-Content-Digest': digest}
    )


def _json(content: Mapping[str, Any], media_type: str = 'application/json') -> web.Response:
    return web.Response(body=orjson.dumps(content), content_type=media_type)


def _refused(refusal: Refusal) -> web.Response:
    return web.Response(status=refusal.status, body=refusal.body, content_type='application/json')
