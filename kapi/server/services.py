"""What the stages and handlers of a request may use: the type of `Context.server`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime

from kapi.admission.chain import Chain
from kapi.admission.podsecurity.settings import PodSecuritySettings
from kapi.aggregation.aggregator import Aggregator
from kapi.audit.audit import AuditLog
from kapi.authn.build import Authentication
from kapi.authn.tokens import Tokens
from kapi.authn.union import Authenticators
from kapi.authz.rbac import Rbac
from kapi.authz.union import Authorizers
from kapi.backends import Transport
from kapi.catchup.relay import Relay
from kapi.config import ApiConfig
from kapi.crd.registrar import Registrar
from kapi.faults.engine import Faults
from kapi.faults.rule import Request
from kapi.flow.fairness import Fairness
from kapi.flow.inflight import InFlight
from kapi.history.service import History
from kapi.registry.catalog import Catalog
from kapi.registry.store import Registry
from kapi.release.clients import DeprecatedUses
from kapi.server.discovery import Discovery
from kapi.server.helm import HelmClients
from kapi.server.kubelet import Kubelets
from kapi.server.metrics import Metrics
from kapi.server.openapi import OpenApi
from kapi.server.podnetwork import NamedPods
from kapi.server.schemas import Schemas
from kapi.storage.base import Storage
from kapi.storage.cache import Cache
from kapi.usage.figures import Figures
from kapi.usage.trends import Trends
from kcore.contracts.gap_recorder import GapRecorder
from kcore.env import Env
from kcore.features.choice import Choice
from kcore.features.gates import Gates
from kcore.network.deadlines import Deadlines

Check = Callable[[], Awaitable[str]]
"""A health check. It returns what is wrong, or an empty string."""


class Services:
    """The services that requests use.

    It has no behaviour: `ApiServer` fills it in, and no member knows about requests.
    """

    config: ApiConfig
    env: Env
    gaps: GapRecorder

    # the release
    choice: Choice
    gates: Gates
    follows_record: bool
    """Whether the server starts again when the store's record of the release changes."""
    deprecated_uses: DeprecatedUses
    started: datetime

    # objects
    storage: Storage
    """The store below the cache."""
    cache: Cache
    catalog: Catalog
    schemas: Schemas
    registry: Registry
    custom: Registrar
    history: History
    helm: HelmClients

    # access
    authentication: Authentication
    authn: Authenticators
    tokens: Tokens
    authz: Authorizers
    rbac: Rbac
    admission: Chain
    pod_security: PodSecuritySettings
    audit_log: AuditLog | None

    # load
    deadlines: Deadlines
    fairness: Fairness
    in_flight: InFlight
    streams: int = 0
    """The number of upgraded connections that are being relayed."""

    # tests of clients
    faults: Faults
    relay: Relay
    on_request: Callable[[Request], None] | None = None
    """Called for each authenticated request, before authorization."""
    on_response: Callable[[int, object, list[str]], None] | None = None
    """Called in the task of each request, with the status, the body and the warnings of its answer."""

    # other servers
    kubelets: Kubelets
    pods: NamedPods
    figures: Figures
    trends: Trends
    aggregator: Aggregator
    transport: Transport

    # documents
    discovery: Discovery
    openapi: OpenApi
    metrics: Metrics
    live_checks: Mapping[str, Check]
    ready_checks: Mapping[str, Check]
