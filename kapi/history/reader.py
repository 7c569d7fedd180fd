"""Reads present and past objects for one request, with the rights of its user. All queries go through here."""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice, pairwise

from kapi.authn.user import User
from kapi.authz.union import AccessRequest, Authorizers, forbidden
from kapi.errors import Expired
from kapi.history.changes import Change, Ref
from kapi.history.records import FOREVER, REMARK, SECOND, Record, RecordType, time_text
from kapi.history.service import History
from kapi.registry.catalog import Catalog, key_prefix
from kapi.storage.cache import Cache, resource_prefix
from kapi.storage.scans import first_matches, map_entries
from kcore.meta.gvk import NAMESPACES, Resource
from kcore.meta.objects import Obj, split_key, uid_of
from kcore.meta.times import human_duration

SEARCH_VERSIONS_MAX = 5_000
"""The most versions of an object that `last_change` searches."""
REMARKS_MAX = 200
PAST = 'history'
"""The subresource whose permission shows earlier values, which may have been removed on purpose."""


class Reader:
    def __init__(self, user: User, authz: Authorizers, cache: Cache, catalog: Catalog, history: History) -> None:
        self._user = user
        self._authz = authz
        self._cache = cache
        self.history = history
        self.resources = {key_prefix(k.resource): k.resource for k in catalog if 'watch' in k.verbs and not k.alias}
        """The stored resources, by the prefix of their keys."""
        self.gates = catalog.gates
        self.now = history.recorder.now()
        self.denied: dict[str, None] = {}
        """What the user was not allowed to read, for example `list nodes`."""
        self._decisions: dict[tuple[Ref, str], bool] = {}
        self._births: dict[str, int] = {}

    def serves(self, resource: Resource) -> bool:
        return key_prefix(resource) in self.resources

    def ref(self, key: str) -> Ref | None:
        """The object that a store key names; None unless it belongs to a served resource."""
        prefix = resource_prefix(key) if key.count('/') > 2 else ''
        namespace, name = split_key(key.removeprefix(prefix))
        resource = self.resources.get(prefix)
        if resource is None or not name or '/' in namespace or resource.namespaced != bool(namespace):
            return None
        return Ref(resource, namespace, name)

    def referred(self, reference: Obj | None, namespace: str) -> Ref | None:
        """The object behind an owner reference or a scale target."""
        if not reference or not reference.get('name') or '/' in reference['name']:
            return None
        wanted = str(reference.get('apiVersion', '')).rpartition('/')[0], reference.get('kind')
        resource = next((r for r in self.resources.values() if (r.group, r.kind) == wanted), None)
        return Ref(resource, namespace if resource.namespaced else '', reference['name']) if resource else None

    # — rights —

    def _question(self, ref: Ref, subresource: str = '') -> AccessRequest:
        r = ref.resource
        verb = 'get' if ref.name else 'list'
        namespace = ref.name if r == NAMESPACES else ref.namespace
        return AccessRequest(self._user, verb, r.group, r.version, r.plural, subresource, namespace, ref.name)

    async def allowed(self, ref: Ref, subresource: str = '') -> bool:
        """Whether the user may get the object, or list the objects."""
        if (ref, subresource) not in self._decisions:
            decision = await self._authz.decide(self._question(ref, subresource))
            self._decisions[ref, subresource] = decision.verdict == 'allow'
        return self._decisions[ref, subresource]

    async def may(self, ref: Ref, subresource: str = '') -> bool:
        """Whether the user may read `ref`, as `allowed` decides. A refusal is added to `denied`."""
        allowed = await self.allowed(ref, subresource)
        if not allowed:
            self.denied[f'{"get" if ref.name else "list"} {ref.resource.qualified}/{subresource}'.rstrip('/')] = None
        return allowed

    async def require(self, ref: Ref, subresource: str = '') -> None:
        """Raise Forbidden unless the user may read `ref`."""
        if not await self.allowed(ref, subresource):
            raise forbidden(self._question(ref, subresource))

    async def earliest(self, ref: Ref) -> int:
        """The earliest time that the user may see.

        Rights in a namespace do not extend to an earlier one of the same name.
        """
        namespace = ref.name if ref.resource == NAMESPACES else ref.namespace
        if not namespace or await self.allowed(Ref(ref.resource)):
            return 0
        if namespace not in self._births:

            def birth() -> int:
                changes = self.changes(Ref(NAMESPACES, '', namespace), 0)
                # A version without its content may be of another namespace.
                return next((c.record.at for c in changes if not c.new or uid_of(c.old) != uid_of(c.new)), 0)

            self._births[namespace] = await self.history.read(birth)
        return self._births[namespace]

    # — the present —

    async def get(self, ref: Ref) -> Obj | None:
        """The current object; None if it is missing or forbidden. It is shared: do not change it."""
        entry = self._cache.peek(ref.key) if await self.may(ref) else None
        return entry.obj if entry is not None else None

    async def is_missing(self, ref: Ref) -> bool:
        return await self.may(ref) and self._cache.peek(ref.key) is None

    async def objects(self, resource: Resource, namespace: str = '', *, containing: str = '') -> list[Obj]:
        """The current objects of a resource whose JSON contains `containing`; empty if the user may not list them."""
        ref = Ref(resource, namespace)
        needle = containing.encode()
        entries = self._cache.resource(key_prefix(resource)).select(ref.key) if await self.may(ref) else ()
        found = await first_matches(lambda entry: needle in entry.value, list(entries))
        return await map_entries(lambda entry: entry.obj, found)

    # — the past —

    def changes(self, ref: Ref, earliest: int, until: int = FOREVER) -> Iterator[Change]:
        """The changes of an object, newest first. It blocks and checks no rights, so only `History.read` may run it."""
        versions = (r for r in self.history.archive.versions(ref.key, until) if _is_visible(r, earliest))
        for record, previous in pairwise(chain(versions, [None])):
            assert record is not None
            yield Change(ref, record, previous, self.history.opened)

    async def last_change(self, ref: Ref, wanted: Callable[[Change], object], until: int = FOREVER) -> Change | None:
        if not await self.may(ref):
            return None
        earliest = await self.earliest(ref)
        return await self.history.read(
            lambda: next(filter(wanted, islice(self.changes(ref, earliest, until), SEARCH_VERSIONS_MAX)), None)
        )

    async def remarks(self, ref: Ref, kind: RecordType, since: int) -> list[Record]:
        """The history's remarks of one kind about an object, such as refused writes, newest first."""
        if not await self.may(ref):
            return []
        since = max(since, await self.earliest(ref)) - 1
        archive = self.history.archive
        found = await self.history.read(
            lambda: list(islice(archive.backwards(REMARK + ref.key, since, FOREVER), REMARKS_MAX))
        )
        return [record for record in found if record.type == kind]

    async def state(self, refs: Sequence[Ref], at: int) -> dict[str, Record]:
        """The objects at a past time, by key. The caller has checked the rights to `refs`. Raises Expired."""
        scopes = [ref.key for ref in refs if await self.earliest(ref) <= at]
        found = await self.history.read(lambda: self.history.archive.state(scopes, at))
        since = self.history.since
        if at < since:
            age = human_duration((self.now - since) / SECOND)
            raise Expired(f'the history reaches back only {age}, to {time_text(since)}')
        return found

    def coverage(self, since: int, until: int = FOREVER) -> Obj:
        gaps = self.history.gaps(since, until)
        return {
            'since': time_text(self.history.since),
            'gaps': [{'from': time_text(g.start), 'to': time_text(g.end), 'reason': g.reason} for g in gaps],
        }


def _is_visible(record: Record, earliest: int) -> bool:
    """Whether a record is not older than `earliest`.

    A deletion at the time of a namespace's creation belongs to its predecessor, because one snapshot revealed both.
    """
    return record.at > earliest or (record.at == earliest and record.type != 'deleted')
