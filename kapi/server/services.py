"""What the stages and handlers of a request may use: the type of `Context.server`."""

from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime

from kapi.admission.chain import AdmissionChain
from kapi.admission.manifests import AdmissionManifests
from kapi.admission.podsecurity.settings import PodSecuritySettings
from kapi.aggregation.aggregator import Aggregator
from kapi.audit.audit import AuditLog
from kapi.authn.build import Authentication
from kapi.authn.tokens import TokenIssuer
from kapi.authn.union import Authenticators
from kapi.authz.build import Authorization
from kapi.authz.rbac import Rbac
from kapi.authz.union import Authorizers
from kapi.backends import BackendTransport
from kapi.catchup.relay import CatchUpRelay
from kapi.config import ApiConfig
from kapi.crd.registrar import CrdRegistrar
from kapi.faults.engine import FaultInjector
from kapi.faults.rule import MatchedRequest
from kapi.flow.fairness import PriorityAndFairness
from kapi.flow.inflight import InFlight
from kapi.history.service import History
from kapi.registry.catalog import Catalog
from kapi.registry.store import Registry
from kapi.release.clients import DeprecatedUses
from kapi.server.discovery import Discovery
from kapi.server.helm import HelmClients
from kapi.server.kubelet import KubeletClient
from kapi.server.metrics import Metrics
from kapi.server.openapi import OpenApi
from kapi.server.podnetwork import NamedPods
from kapi.server.schemas import Schemas
from kapi.server.workloads import WorkloadConnections
from kapi.storage.base import Storage
from kapi.storage.cache import Cache
from kapi.usage.figures import NodeUsageCache
from kapi.usage.trends import UsageTrends
from kapi.waits import Places
from kapi.worker import Worker
from kcore.contracts.gap_recorder import GapRecorder
from kcore.env import Env
from kcore.features.choice import ReleaseChoice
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
    worker: Worker
    gaps: GapRecorder

    # the release
    choice: ReleaseChoice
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
    custom: CrdRegistrar
    history: History
    helm: HelmClients

    # access
    authentication: Authentication
    authn: Authenticators
    tokens: TokenIssuer
    authorization: Authorization
    authz: Authorizers
    rbac: Rbac
    admission: AdmissionChain
    manifests: AdmissionManifests | None
    pod_security: PodSecuritySettings
    audit_log: AuditLog | None

    # load
    deadlines: Deadlines
    fairness: PriorityAndFairness
    in_flight: InFlight
    places: Places

    # tests of clients
    faults: FaultInjector
    relay: CatchUpRelay
    on_request: Callable[[MatchedRequest], None] | None = None
    """Called for each authenticated request, before authorization."""
    on_response: Callable[[int, object, list[str]], None] | None = None
    """Called in the task of each request, with the status, the body and the warnings of its answer."""

    # other servers
    kubelets: KubeletClient
    pods: NamedPods
    workloads: WorkloadConnections
    figures: NodeUsageCache
    trends: UsageTrends
    aggregator: Aggregator
    transport: BackendTransport

    # documents
    discovery: Discovery
    openapi: OpenApi
    metrics: Metrics
    live_checks: Mapping[str, Check]
    ready_checks: Mapping[str, Check]
