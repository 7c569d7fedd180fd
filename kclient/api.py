"""The API client: verbs over any `Resource`, plain dicts in and out, typed errors.

Concurrency: one `Client` serves a whole process on one event loop. Retries and failover are the transport's;
`guarded` gives a view whose writes are refused once the caller's lease is in doubt (fencing of a deposed leader).
"""

import asyncio
import copy
import io
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, Self
from urllib.parse import quote

import aiohttp
import orjson

from kclient.continuity import Continuity
from kclient.errors import ApiError, BadRequest, Timeout, Unavailable, failure, from_status
from kclient.failover import Response
from kclient.kubeconfig import ClientConfig
from kclient.model import ObjectList, PatchKind, Propagation, WatchEvent
from kclient.progress import Progress
from kclient.release import Release
from kclient.transport import READS, Call, HttpTransport, Observer
from kcore.contracts import catchup
from kcore.contracts.continuity import RUNS_HEADER
from kcore.env import Env
from kcore.features.gates import RELEASE_HEADER
from kcore.meta.gvk import BadNameError, Resource
from kcore.meta.objects import Obj
from kcore.network.http import failure_text
from kcore.pacing import Pacer
from kcore.turns import Turns

REQUEST_DEADLINE_S = 30.0
"""By default, a request that takes longer raises Timeout."""
WATCH_TIMEOUT_S = 300.0
"""How long a watch is asked to last (up to twice that, at random, so that clients do not come back all at once)."""
WATCH_SILENCE_S = 30.0
"""Grace after a watch's own timeout before this side gives up on a server that has fallen silent."""
REQUESTS_AT_ONCE = 16
"""How many requests of a client run at once, so that they share a few connections."""
PATIENCE_S = 1.0
"""After this long a slow request releases its slot, so that a hung request delays no others."""
BURST_EVENTS = 16
"""A watch pauses now and then if more events than this have arrived at once, as during a streamed list."""
EVENT_ROWS = 64
DECODED_ROW_BYTES = 128
"""The cost of handling one event, and the bytes of it whose decoding costs one more, in the unit of `kcore.steps`."""
FRAME_BYTES_MAX = 16 * 1024 * 1024
"""Longest watch frame; a longer one ends the watch with Unavailable."""

_PARTIAL = 'application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1'
_PARTIAL_LIST = 'application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1'
_PATCH_TYPES: Mapping[PatchKind, str] = {
    'merge': 'application/merge-patch+json',
    'strategic': 'application/strategic-merge-patch+json',
    'json': 'application/json-patch+json',
    'apply': 'application/apply-patch+yaml',
}


class Client:
    """The asynchronous client of the Kubernetes API. Use it in `async with`, or call `close` at the end."""

    def __init__(
        self, config: ClientConfig, env: Env, *, user_agent: str, observe: Observer = lambda answer: None
    ) -> None:
        """observe: is called for every request that was sent, retries included; for metrics."""
        self.env = env
        self.release = Release()
        self.progress = Progress()
        self._transport = HttpTransport(config, env, user_agent, observe)
        self._lane = ''
        self._turns = Turns(REQUESTS_AT_ONCE, PATIENCE_S)
        self._check: Callable[[], float] | None = None
        self._deadline_s = REQUEST_DEADLINE_S
        self.decoders: dict[Resource, Callable[[bytes], WatchEvent]] = {}
        """What takes the place of `decode_event` for a resource. See `kclient.shared_events`."""
        self.failing_since: dict[Resource, float] = {}
        """The monotonic time since which an informer has been unable to list or watch a resource."""

    @property
    def config(self) -> ClientConfig:
        """The current configuration, which follows changes of its files."""
        return self._transport.config

    @property
    def server(self) -> str:
        """URL of the server that the next request goes to."""
        return self._transport.server

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await self._transport.close()

    def within(self, deadline_s: float) -> Client:
        """A view of this client with another deadline. A server that is silent for so long is left."""
        view = copy.copy(self)
        view._deadline_s = deadline_s
        return view

    def lane(self, name: str, at_once: int | Turns = REQUESTS_AT_ONCE, *, connections: int | None = None) -> Client:
        """A view with its own limit on concurrent requests. It shares connections only with views of the same name.

        `connections` replaces their usual limit, if no such view has sent a request yet.
        """
        if connections is not None:
            self._transport.connections_max[name] = connections
        view = copy.copy(self)
        view._lane = name
        view._turns = Turns(at_once, PATIENCE_S) if isinstance(at_once, int) else at_once
        return view

    def of_component(self, name: str) -> Client:
        """A view for one of Kubeling's own components, with a new `progress` that API servers ask about."""
        view = copy.copy(self)
        view.progress = Progress(name)
        return view

    def guarded(self, check: Callable[[], float]) -> Client:
        """A view of this client that calls `check()` before every write, which may raise (`LeaderElector.check`).

        It returns the seconds for which it holds: a write that waits longer, for a connection or because the server
        asked for a pause, is given up.
        """
        view = copy.copy(self)
        view._check = check
        return view

    def guarded_like(self, other: Client) -> Client:
        """A view that is `guarded` by the check of another client, for a leader that also writes to another cluster."""
        return self if other._check is None else self.guarded(other._check)

    async def get(self, r: Resource, name: str, namespace: str | None = None, *, subresource: str | None = None) -> Obj:
        """Read one object. Raises NotFound."""
        return await self._json('GET', _object(r, namespace, name, subresource))

    async def list(
        self,
        r: Resource,
        namespace: str | None = None,
        *,
        label_selector: str = '',
        field_selector: str = '',
        limit: int = 0,
        continue_: str = '',
        resource_version: str = '',
        metadata_only: bool = False,
    ) -> ObjectList:
        """List objects: one page when `limit` is given, else all. `resource_version='0'` accepts any cached state.

        Items get apiVersion and kind, which servers leave out of lists. Raises Expired for an old `continue_`.
        """
        params = _params(
            labelSelector=label_selector,
            fieldSelector=field_selector,
            limit=str(limit) if limit else '',
            resourceVersion=resource_version,
        )
        params.update({'continue': continue_} if continue_ else {})
        headers = {'Accept': _PARTIAL_LIST} if metadata_only else None
        body = await self._json('GET', _collection(r, namespace), params=params, headers=headers)
        meta = body.get('metadata') or {}
        items = body.get('items') or []
        for item in items:
            item.setdefault('apiVersion', r.api_version)
            item.setdefault('kind', r.kind)
        return ObjectList(items, str(meta.get('resourceVersion') or ''), str(meta.get('continue') or ''))

    async def create(
        self, r: Resource, obj: Obj, *, subresource: str | None = None, name: str | None = None, field_manager: str = ''
    ) -> Obj:
        """Create an object.

        Namespace (and `name`, for a subresource such as binding) come from `obj.metadata` unless given.

        Raises AlreadyExists, Forbidden (also for a namespace that is terminating), Invalid.
        """
        meta = obj.get('metadata') or {}
        where = meta.get('namespace')
        name = name or meta.get('name') or ''
        path = _object(r, where, name, subresource) if subresource else _collection(r, where)
        return await self._json('POST', path, params=_params(fieldManager=field_manager), body=_typed(r, obj))

    async def update(self, r: Resource, obj: Obj, *, subresource: str | None = None) -> Obj:
        """Replace an object; with metadata.resourceVersion, only that revision. Raises Conflict, NotFound, Invalid."""
        meta = obj['metadata']
        path = _object(r, meta.get('namespace'), meta.get('name') or '', subresource)
        return await self._json('PUT', path, body=_typed(r, obj))

    async def patch(
        self,
        r: Resource,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        kind: PatchKind = 'merge',
        subresource: str | None = None,
        field_manager: str = '',
        force: bool = False,
    ) -> Obj:
        """Patch an object.

        A merge patch with metadata.resourceVersion inside is conditional. Raises Conflict, NotFound, Invalid.
        """
        params = _params(fieldManager=field_manager, force='true' if force else '')
        headers = {'Content-Type': _PATCH_TYPES[kind]}
        path = _object(r, namespace, name, subresource)
        return await self._json('PATCH', path, params=params, body=patch, headers=headers)

    async def delete(
        self,
        r: Resource,
        name: str,
        namespace: str | None = None,
        *,
        grace_period_s: int | None = None,
        propagation: Propagation | None = None,
        uid: str | None = None,
        resource_version: str | None = None,
    ) -> Obj:
        """Delete an object. Returns a Status, or the object if finalizers or its grace period keep it.

        Raises NotFound, and Conflict when `uid` or `resource_version` do not match.
        """
        return await self._json(
            'DELETE',
            _object(r, namespace, name),
            body=_delete_options(grace_period_s, propagation, uid, resource_version),
        )

    async def delete_collection(
        self,
        r: Resource,
        namespace: str | None = None,
        *,
        label_selector: str = '',
        field_selector: str = '',
        propagation: Propagation | None = None,
        limit: int = 0,
        continue_: str = '',
        metadata_only: bool = False,
    ) -> Obj:
        """Delete the objects that `list` finds with these arguments. Returns their list, with its `continue`.

        Raises BadRequest for an empty namespace, which would mean all of them.
        """
        if r.namespaced and namespace == '':
            raise BadRequest(failure(400, 'BadRequest', 'namespace may not be empty'))
        params = _params(labelSelector=label_selector, fieldSelector=field_selector, limit=str(limit) if limit else '')
        params.update({'continue': continue_} if continue_ else {})
        options = _delete_options(None, propagation, None, None)
        headers = {'Accept': _PARTIAL_LIST} if metadata_only else None
        return await self._json('DELETE', _collection(r, namespace), params=params, body=options, headers=headers)

    async def watch(
        self,
        r: Resource,
        namespace: str | None = None,
        *,
        resource_version: str = '',
        label_selector: str = '',
        field_selector: str = '',
        timeout_s: float | None = None,
        bookmarks: bool = True,
        initial_events: bool = False,
        metadata_only: bool = False,
        continuity: Continuity | None = None,
    ) -> AsyncGenerator[WatchEvent]:
        """Events after `resource_version` ('' or '0': first ADDED for what exists), until the server ends the watch.

        initial_events: what exists comes first, at least as new as now, then a bookmark with the annotation
        `k8s.io/initial-events-end`. metadata_only: objects are PartialObjectMetadata. continuity: an informer's check
        that the store has not gone back.

        An ERROR event carries a Status; 410 means: list again. Raises Unavailable when the connection breaks, and
        ApiError when the watch is refused.
        """
        lasting = timeout_s if timeout_s is not None else WATCH_TIMEOUT_S * (1 + self.env.rng.random())
        params = _params(
            labelSelector=label_selector,
            fieldSelector=field_selector,
            resourceVersion=resource_version,
            allowWatchBookmarks='true' if bookmarks else '',
        )
        params |= {'watch': 'true', 'timeoutSeconds': str(max(1, int(lasting)))}
        params |= {'sendInitialEvents': 'true', 'resourceVersionMatch': 'NotOlderThan'} if initial_events else {}
        headers = {'Accept': _PARTIAL} if metadata_only else {}
        headers['Accept-Encoding'] = 'identity'  # a decompressor would take memory for as long as the watch lasts
        if self.progress.component:
            headers[catchup.HEADER] = self.progress.component
        call = Call('GET', _collection(r, namespace), params, headers=headers, deadline_s=REQUEST_DEADLINE_S)
        response = await self._transport.send_watch(call)
        silence = asyncio.get_running_loop().call_later(lasting + WATCH_SILENCE_S, _give_up, response)
        try:
            if response.status >= 400:
                raise await _error(response)
            self.failing_since.pop(r, None)
            if self.progress.component and not (RELEASE_HEADER in response.headers or self.release.known.is_set()):
                await self.ask_release()
            self.release.hear(response.headers.get(RELEASE_HEADER))
            if RELEASE_HEADER in response.headers:
                self.progress.aggregated.discard(r)
            else:
                self.progress.aggregated.add(r)
            if continuity is not None:
                continuity.opened(response.headers.get(RUNS_HEADER, ''))
            decode = self.decoders.get(r, decode_event)
            async for line in _frames(response):
                yield decode(line)
        finally:
            silence.cancel()
            _abort(response)

    async def ask_release(self) -> None:
        """Ask the API server for its release of Kubernetes, and update `release`. Raises ClientError."""
        async with await self.request('GET', '/version') as response:
            if response.status not in {200, 404}:
                raise await _error(response)
            if response.status == 404 or RELEASE_HEADER in response.headers:
                return self.release.hear(response.headers.get(RELEASE_HEADER))
        return self.release.hear_version(await self._json('GET', '/version'))

    async def request(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str] | None = None,
        body: bytes | Obj | None = None,
        headers: Mapping[str, str] | None = None,
        deadline_s: float | None = REQUEST_DEADLINE_S,
    ) -> aiohttp.ClientResponse:
        """Send a raw request, as for logs or discovery. The caller checks the status, and reads or releases the body.

        `deadline_s` covers the time to the headers only.
        """
        deadline_s = self._guard(method, deadline_s)
        data = orjson.dumps(body) if isinstance(body, dict) else body
        all_headers = {'Content-Type': 'application/json'} if isinstance(body, dict) else {}
        return await self._transport.send(
            Call(method, path, params or {}, data, all_headers | dict(headers or {}), deadline_s, self._lane)
        )

    def _guard(self, method: str, deadline_s: float | None) -> float | None:
        """Run the write guard, and return the request's deadline, limited by the guard's.

        Raises what the check raises.
        """
        if self._check is None or method in READS:
            return deadline_s
        left = self._check()
        return left if deadline_s is None else min(left, deadline_s)

    async def _json(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
    ) -> Obj:
        data = None if body is None else orjson.dumps(body)
        sent = {'Content-Type': 'application/json'} if data is not None else {}
        async with self._turns.slot():
            deadline_s = self._guard(method, self._deadline_s)
            call = Call(method, path, params or {}, data, sent | dict(headers or {}), deadline_s, self._lane)
            response = await self._transport.send(call)
            if response.status >= 400:
                raise await _error(response)
            raw = await _body(response)
        try:
            decoded = orjson.loads(raw)
        except orjson.JSONDecodeError as e:
            raise Unavailable(failure(503, 'ServiceUnavailable', f'{method} {path}: answer is not JSON: {e}')) from e
        return decoded if isinstance(decoded, dict) else {'items': decoded}


def decode_event(line: bytes) -> WatchEvent:
    frame = orjson.loads(line)
    return WatchEvent(frame['type'], frame['object'])


def _object(r: Resource, namespace: str | None, name: str, subresource: str | None = None) -> str:
    """The URL path of one object.

    Raises BadRequest for a name that is missing, or that would address something else.
    """
    try:
        return quote(r.object_path(namespace, name), safe='/:@') + (f'/{subresource}' if subresource else '')
    except BadNameError as e:
        raise BadRequest(failure(400, 'BadRequest', str(e))) from e


def _collection(r: Resource, namespace: str | None) -> str:
    try:
        return quote(r.path(namespace), safe='/:@')
    except BadNameError as e:
        raise BadRequest(failure(400, 'BadRequest', str(e))) from e


def _params(**named: str) -> dict[str, str]:
    return {k: v for k, v in named.items() if v}


def _typed(r: Resource, obj: Obj) -> Obj:
    """Add apiVersion and kind to a request's body. Bodies of other kinds (Binding, Eviction, Scale) keep theirs."""
    if 'apiVersion' in obj and 'kind' in obj:
        return obj
    return {'apiVersion': r.api_version, 'kind': r.kind, **obj}


def _delete_options(
    grace_period_s: int | None, propagation: Propagation | None, uid: str | None, resource_version: str | None
) -> Obj:
    options: Obj = {'apiVersion': 'v1', 'kind': 'DeleteOptions'}
    if grace_period_s is not None:
        options['gracePeriodSeconds'] = grace_period_s
    if propagation is not None:
        options['propagationPolicy'] = propagation
    preconditions = {k: v for k, v in (('uid', uid), ('resourceVersion', resource_version)) if v is not None}
    if preconditions:
        options['preconditions'] = preconditions
    return options


async def expect_success(response: aiohttp.ClientResponse) -> None:
    """Read and discard the response to a raw request. Raises ApiError if it is a failure."""
    if response.status >= 400:
        raise await _error(response)
    await _body(response)


async def _body(response: Response) -> bytes:
    """The whole body; the deadline of a request ends with its headers, so the body gets one of its own."""
    try:
        if response.content.is_eof():  # as with most answers, it came with the headers
            return await response.read()
        async with asyncio.timeout(REQUEST_DEADLINE_S):
            return await response.read()
    except TimeoutError:
        response.close()
        raise Timeout(failure(504, 'Timeout', f'{response.url.path}: the body did not arrive in time')) from None
    except aiohttp.ClientError as e:
        raise Unavailable(failure(503, 'ServiceUnavailable', f'{response.url.path}: {failure_text(e)}')) from e


async def _error(response: Response) -> ApiError:
    """The error for a failed response, from the Status in its body if there is one."""
    raw = await _body(response)
    retry_after = response.headers.get('Retry-After', '')
    try:
        status = orjson.loads(raw)
    except orjson.JSONDecodeError:
        status = None
    if not isinstance(status, dict) or status.get('kind') != 'Status':
        text = raw.decode('utf-8', 'replace').strip()[:500] or response.reason or 'request failed'
        status = failure(response.status, '', text)
    status.setdefault('code', response.status)
    return from_status(status, retry_after_s=float(retry_after) if retry_after.isdigit() else None)


def _abort(response: Response) -> None:
    """End a watch's stream, and its connection if it has one of its own."""
    connection = response.connection if isinstance(response, aiohttp.ClientResponse) else None
    if connection is not None and connection.transport is not None:
        connection.transport.abort()  # an orderly TLS close could outlast the event loop
    response.close()


def _give_up(response: Response) -> None:
    if not response.content.is_eof():
        response.content.set_exception(TimeoutError())


async def _frames(response: Response) -> AsyncGenerator[bytes]:
    """Lines of a watch stream. A clean end of the stream ends the iteration."""
    rest = bytearray()
    pacer = Pacer()
    while True:
        try:
            chunk = await response.content.readany()
        except (aiohttp.ClientError, TimeoutError, RuntimeError) as e:
            # RuntimeError is how aiohttp says that our own side closed the connection.
            raise Unavailable(failure(503, 'ServiceUnavailable', f'{response.url.path}: watch broke: {e!r}')) from e
        if not chunk:
            return
        lines = io.BytesIO(chunk).readlines()  # several times as fast as `split`, which compares byte by byte
        unfinished = b'' if chunk.endswith(b'\n') else lines.pop()
        if lines and rest:
            lines[0] = bytes(rest) + lines[0]
            rest.clear()
        rest += unfinished
        if len(rest) > FRAME_BYTES_MAX:
            text = f'{response.url.path}: watch frame is too long: the limit is {FRAME_BYTES_MAX} bytes'
            raise Unavailable(failure(503, 'ServiceUnavailable', text))
        for line in lines:
            if not line.isspace():
                yield line
            if len(lines) > BURST_EVENTS:
                await pacer.spend(EVENT_ROWS + len(line) // DECODED_ROW_BYTES)
