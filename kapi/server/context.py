"""One request on its way through the pipeline."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime

from aiohttp import web

from kapi.aggregation.aggregator import AggregatedApi
from kapi.audit.audit import NOT_AUDITED, AuditDecision
from kapi.authn.user import ANONYMOUS, User
from kapi.faults.rule import MatchedRequest
from kapi.flow.fairness import Seat
from kapi.registry.kind import Kind
from kapi.registry.options import WriteOptions
from kapi.registry.strategy import FieldPath
from kapi.registry.write import MAIN_RESOURCE_RULES, UpdateRules, WriteContext
from kapi.requestinfo import RequestInfo
from kapi.server.negotiation import PLAIN, Form
from kapi.server.services import Services
from kapi.waits import Caller
from kapi.worker import Load
from kcore.meta.objects import Obj
from kcore.network.served_request import HttpRequest


@dataclass(frozen=True, slots=True)
class Parts:
    """A response body that is assembled only as it is sent."""

    size: int | None
    chunks: AsyncIterator[bytes]


@dataclass(slots=True)
class Reply:
    """A complete response."""

    body: bytes | Parts
    status: int = 200
    content_type: str = 'application/json'
    headers: Mapping[str, str] = field(default_factory=dict)
    rv: int = 0
    """The version of the stored object in the body."""


@dataclass(slots=True)
class Context:
    server: Services
    raw: HttpRequest
    info: RequestInfo
    audit_id: str
    user: User = ANONYMOUS
    impersonator: str = ''
    """The authenticated user, if `user` is impersonated."""
    constraint: str = ''
    """The verb of the constrained impersonation mode that allowed the request, if one did."""
    new_name: str = ''
    """The name in the body of a create."""
    verdicts: str = ''
    """The scheduler's verdicts on nodes, from the cause header."""
    as_of: datetime | None = None
    """The past time whose objects the response shows, for a request with `asOf`."""
    remote: AggregatedApi | None = None
    """The aggregated API server that serves the path."""
    hides_built_ins: bool = False
    """Whether the client is to see no untouched built-in object (`kapi.server.helm`)."""
    form: Form = PLAIN
    kind: Kind | None = None
    rules: UpdateRules = MAIN_RESOURCE_RULES
    """What an update through this URL may change."""
    warnings: list[str] = field(default_factory=list)
    empties: list[FieldPath] = field(default_factory=list)
    """The paths of the request's empty lists and maps.

    `WriteContext.empties` shares it, because a patch is decoded during the write.
    """
    load: Load = field(default_factory=Load)
    reply: Reply | web.StreamResponse | None = None
    response_headers: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    """Annotations for the audit log."""
    audit_event: Obj | None = None
    audit: AuditDecision = NOT_AUDITED
    audit_body: bytes = b''
    """The request's body as it came, if the audit log wants it."""
    audit_reply: Reply | None = None
    """The reply in JSON, if the audit log wants it and could not read the one that is sent."""
    passed_flow_control: bool = False
    """Whether the request has passed authentication and flow control."""
    is_cache_fresh: bool = False
    """Whether the cache is known to have every write that was answered before the request came."""
    is_long_poll: bool = False
    seat: Seat | None = None
    caller: Caller = field(default_factory=Caller)
    on_exit: list[Callable[[], None]] = field(default_factory=list)

    @property
    def headers(self) -> Mapping[str, str]:
        return self.raw.headers

    @property
    def user_agent(self) -> str:
        return self.raw.headers.get('User-Agent', '')

    @property
    def request(self) -> MatchedRequest:
        return MatchedRequest(self.info, self.user.name, self.user_agent)

    def write(self, options: WriteOptions) -> WriteContext:
        """The write that this request asks for."""
        return WriteContext(
            self.user,
            options,
            self.warnings,
            self.annotations,
            self.info.subresource,
            self.rules,
            asked=self.kind,
            empties=self.empties,
            load=self.load,
        )


Handler = Callable[[Context, Kind], Awaitable[Reply | web.StreamResponse]]
