"""Which groups and versions another server answers for, as the watch cache's APIServices say.

Source: kube-aggregator pkg/apiserver/{apiserver,handler_proxy,handler_apis}.go.
"""

from collections import Counter
from dataclasses import dataclass

from kapi.backends import Backend, BackendTransport
from kapi.registry.catalog import version_rank
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj, condition_is, spec_of

APISERVICE_PREFIX = '/registry/apiregistration.k8s.io/apiservices/'


@dataclass(slots=True)
class AggregatedApi:
    """One group and version that is served elsewhere."""

    name: str
    group: str
    version: str
    backend: Backend
    available: bool
    group_priority: int = 0
    version_priority: int = 0
    resources: list[Obj] | None = None
    """The remote's resources in the form of aggregated discovery; None while it has sent no valid ones."""
    openapi_url: str = ''
    """The `serverRelativeURL` of the remote server's OpenAPI v3 document, if it has one."""


def backend_of(spec: Obj) -> Backend | None:
    """Where an APIService's server is; None for a local one."""
    service = spec.get('service')
    if not service:
        return None
    return Backend(
        namespace=service.get('namespace') or '',
        service=service.get('name') or '',
        port=service.get('port') or 443,
        ca_bundle=spec.get('caBundle') or '',
        insecure=bool(spec.get('insecureSkipTLSVerify')),
    )


class Aggregator:
    """The table of the group versions that aggregated servers serve.

    `generation` grows when clients would see a change.
    """

    def __init__(self, cache: Cache, transport: BackendTransport) -> None:
        self._cache = cache
        self.transport = transport
        self.generation = 0
        self.outages: Counter[tuple[str, str]] = Counter()
        """How often this server marked an APIService unavailable, by name and reason."""
        self._changes = -1
        self._remotes: dict[tuple[str, str], AggregatedApi] = {}

    def sync(self) -> None:
        """Update the table from the cached APIServices. This costs one comparison if nothing has changed."""
        resource = self._cache.resource(APISERVICE_PREFIX)
        if resource.changes == self._changes:
            return
        self._changes = resource.changes
        found: dict[tuple[str, str], AggregatedApi] = {}
        for entry in resource.entries.values():
            spec = spec_of(entry.obj)
            backend = backend_of(spec)
            if backend is None:
                continue
            key = (spec.get('group') or '', spec.get('version') or '')
            remote = AggregatedApi(
                entry.obj['metadata']['name'],
                *key,
                backend,
                condition_is(entry.obj, 'Available'),
                int(spec.get('groupPriorityMinimum') or 0),
                int(spec.get('versionPriority') or 0),
            )
            before = self._remotes.get(key)
            if before is not None and before.backend == backend:
                remote.resources = before.resources
                remote.openapi_url = before.openapi_url
            found[key] = remote
        if found != self._remotes:
            self._remotes = found
            self.generation += 1

    def forget_outages_of_deleted(self) -> None:
        """Drop the counts of APIServices that no longer exist."""
        for name, reason in [*self.outages]:
            if self._cache.peek(APISERVICE_PREFIX + name) is None:
                del self.outages[name, reason]

    def learned(self, asked: AggregatedApi, resources: list[Obj] | None, openapi_url: str) -> None:
        """Record the resources and the OpenAPI URL that a remote server reported."""
        remote = self._remotes.get((asked.group, asked.version))
        if remote is None or remote.backend != asked.backend:  # the APIService changed while its server was asked
            return
        if (remote.resources, remote.openapi_url) != (resources, openapi_url):
            remote.resources = resources
            remote.openapi_url = openapi_url
            self.generation += 1

    def remotes(self) -> list[AggregatedApi]:
        """All remote versions by priority: higher groups first, and within a group the preferred version first."""
        self.sync()
        remotes = sorted(self._remotes.values(), key=lambda r: r.group_priority)
        highest = {r.group: r.group_priority for r in remotes}  # a group has the highest priority of its versions
        return sorted(remotes, key=lambda r: (-highest[r.group], r.group, -r.version_priority, version_rank(r.version)))

    def remote_of(self, path: str) -> AggregatedApi | None:
        """The remote that serves a URL path; None if this server does."""
        self.sync()
        if not self._remotes:
            return None
        parts = path.strip('/').split('/')
        # Every user may get all paths below /openapi, so only that of the document is passed on.
        if parts[:2] == ['openapi', 'v3'] and len(parts) == 5:
            parts = parts[2:]
        if len(parts) < 3 or parts[0] != 'apis':
            return None
        return self._remotes.get((parts[1], parts[2]))
