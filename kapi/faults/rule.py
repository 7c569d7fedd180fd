"""One fault rule: which requests it matches, and what happens to them."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Literal, NamedTuple, get_args

from kapi.requestinfo import RequestInfo
from kcore.meta.gvk import Resource

VERBS = ('get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection')
WatchFault = Literal['drop', 'duplicate', 'delay', 'expire', 'close', 'hold', 'miss']
WRITES = frozenset(VERBS) - {'get', 'list', 'watch'}


class MatchedRequest(NamedTuple):
    info: RequestInfo
    user: str
    user_agent: str

    def about(self, name: str) -> MatchedRequest:
        """This request, as if its URL named an object."""
        return self._replace(info=self.info._replace(name=name))


@dataclass(frozen=True, slots=True)
class RequestMatch:
    """Selects requests for resources. An empty field matches all. Fields other than `verbs` are shell patterns."""

    verbs: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    """The resources to match: `pods`, `deployments.apps`, `pods/status`.

    As in RBAC, a resource does not include its subresources.
    """
    namespace: str = ''
    name: str = ''
    """The name in the URL. For a watch event or an effective write, the name of its object.

    A rule that lists the verb `create` also matches the name in the body.
    """
    user: str = ''
    user_agent: str = ''
    """A pattern that may match any part of the User-Agent header."""

    def __post_init__(self) -> None:
        for verb in self.verbs:
            if verb not in VERBS:
                raise ValueError(f'unknown verb {verb!r}; the verbs are {", ".join(VERBS)}')

    def check_names(self, known: Iterable[Resource]) -> None:
        """Raise ValueError if a kind is named in place of a resource.

        An unknown name is allowed: a CRD may come later.
        """
        plurals = {resource.kind.lower(): resource.plural for resource in known}
        for name in self.resources:
            plural = plurals.get(name.lower(), name.lower())
            if plural != name:
                raise ValueError(f'resources are named as in RBAC: {plural!r}, not {name!r}')

    def __call__(self, request: MatchedRequest) -> bool:
        info = request.info
        if not info.is_resource or (self.verbs and info.verb not in self.verbs):
            return False
        below = f'/{info.subresource}' if info.subresource else ''
        names = info.plural + below, f'{info.plural}.{info.group}{below}'
        return (
            any(fnmatchcase(name, pattern) for pattern in self.resources or '*' for name in names)
            and fnmatchcase(info.namespace, self.namespace or '*')
            and fnmatchcase(info.name, self.name or '*')
            and fnmatchcase(request.user, self.user or '*')
            and fnmatchcase(request.user_agent, f'*{self.user_agent}*')
        )


@dataclass(slots=True, eq=False)
class FaultRule:
    """A fault to inject into matching requests.

    The constructor raises ValueError for a rule that could have no effect.
    """

    match: RequestMatch = field(default_factory=RequestMatch)
    status: int = 0
    """The HTTP error to answer with."""
    applied: bool = False
    """Carry the request out before the fault acts, as when an answer is lost."""
    delay_s: float = 0.0
    watch: WatchFault | None = None
    """Act on the events of watches instead of on requests. `expire` and `close` also end open watches at once.

    `hold` and `miss` keep events back until the rule ends. Then `hold` delivers them, and `miss` expires the watch.
    """
    probability: float = 1.0
    skip: int = 0
    """How many matches pass before the first fault."""
    count: int | None = None
    """The most faults to inject."""
    effective: bool = False
    """Match only the writes that change a stored object."""
    conflict: bool = False
    """Store the object anew just before a write, whose resourceVersion is then outdated. It implies `effective`."""
    revision: int = 0
    """Answer lists with resourceVersion=0 from this revision, and hold the watches that start there."""
    then: Callable[[], Awaitable[None]] | None = None
    """A function to call while the request waits."""
    on_first: Callable[[], None] | None = None
    """Called at the first injected fault."""
    matched: int = field(default=0, init=False)
    injected: int = field(default=0, init=False)
    has_begun: bool = field(default=False, init=False)
    """Whether this server has injected a fault. `injected` also counts those of other servers."""
    removed: asyncio.Event = field(default_factory=asyncio.Event, init=False)

    @property
    def exhausted(self) -> bool:
        return self.removed.is_set() or (self.count is not None and self.injected >= self.count)

    @property
    def holds(self) -> bool:
        """Whether events wait for the rule's end: its removal, or `delay_s` after its first fault."""
        return self.watch in {'hold', 'miss'} or bool(self.revision)

    def __post_init__(self) -> None:
        if self.status == 410 and self.match.verbs == ('watch',):  # servers report this inside the stream
            self.status = 0
            self.watch = 'expire'
        self.effective = self.effective or self.conflict
        problem = next((text for text, found in self._problems().items() if found), '')
        if problem:
            raise ValueError(problem)

    def _problems(self) -> dict[str, object]:
        verbs = set(self.match.verbs)
        acts_on_answer = self.status or self.delay_s or self.then
        has_effect = acts_on_answer or self.watch or self.conflict or self.revision
        is_for_requests = self.status or self.applied or self.effective or self.then
        problems: dict[str, object] = {
            'a fault needs a status, a delay, a watch action, a conflict or a revision': not has_effect,
            f'status must be from 400 to 599, not {self.status!r}': self.status and self.status not in range(400, 600),
            f'probability must be from 0 to 1, not {self.probability}': not 0 <= self.probability <= 1,
            'delay, skip and count must not be negative': min(self.delay_s, self.skip, self.count or 0) < 0,
            'delay must be finite': not math.isfinite(self.delay_s),
            'applied needs a status or a delay': self.applied and not acts_on_answer,
            'effective and conflict take only verbs that write': self.effective and verbs - WRITES,
            'conflict excludes status and applied': self.conflict and (self.status or self.applied),
        }
        if self.watch:
            known = get_args(WatchFault)
            waits = self.holds or self.watch == 'delay'
            problems |= {
                f'watch must be one of {", ".join(known)}, not {self.watch!r}': self.watch not in known,
                'a watch action takes no status and no other verb': self.status or verbs - {'watch'},
                'a watch action excludes the effects on requests': is_for_requests,
                'the watch action "delay" needs a delay': self.watch == 'delay' and not self.delay_s,
                f'the watch action "{self.watch}" takes no delay': self.delay_s and not waits,
            }
        if self.revision:
            problems |= {
                'revision must be positive': self.revision < 0,
                'revision takes no other effect than a delay': is_for_requests or self.watch,
                'revision acts on whole lists and their watches, so it takes no verb or name': verbs or self.match.name,
            }
        return problems
