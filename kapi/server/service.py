"""One API server: its parts, wired once, and the handler that aiohttp calls for every request."""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from aiohttp import web

from kapi import kinds, requestinfo
from kapi.admission import plugins
from kapi.admission.chain import AdmissionChain
from kapi.admission.configuration import load_settings
from kapi.admission.policies import CRD_PREFIX, POLICY_RESOURCES
from kapi.admission.switches import PluginSwitches
from kapi.admission.webhooks.client import WebhookClient
from kapi.aggregation.aggregator import Aggregator
from kapi.audit.audit import LogRotation, audit_log
from kapi.authn.build import Authentication
from kapi.authz.build import Authorization
from kapi.backends import SERVICE_LOOKUP_PREFIXES, BackendTransport
from kapi.catchup.relay import CatchUpRelay
from kapi.cluster_hosts import in_cluster
from kapi.config import ApiConfig
from kapi.crd.registrar import CrdRegistrar
from kapi.errors import BadRequest
from kapi.faults.engine import FaultInjector
from kapi.flow import inflight
from kapi.flow.fairness import PriorityAndFairness
from kapi.flow.stats import FlowCollector
from kapi.history.service import History
from kapi.loops import bootstrap, flows, manifests, trust
from kapi.loops.addons import AddonInstaller
from kapi.loops.apiservices import ApiServices
from kapi.loops.definitions import DefinitionLoop
from kapi.loops.faults import FaultRules
from kapi.loops.legacytokens import record_token_use
from kapi.loops.owners import keep_corrected
from kapi.loops.removed import forget_removed
from kapi.loops.repair import AddressRepair
from kapi.loops.staleness import end_stale_watches
from kapi.migrations.rewrite import migrated
from kapi.registry.addresses import ServiceAddresses
from kapi.registry.catalog import Catalog
from kapi.registry.own import OwnWrites
from kapi.registry.store import Registry
from kapi.release import apis, record
from kapi.release.clients import DeprecatedUses
from kapi.release.older_objects import OlderKubernetesObjects
from kapi.server.connection import WireResponse
from kapi.server.context import Context, Reply
from kapi.server.discovery import Discovery
from kapi.server.helm import HelmClients
from kapi.server.kubelet import KubeletClient
from kapi.server.metrics import Metrics, StateCollector
from kapi.server.openapi import OpenApi
from kapi.server.pipeline import serve
from kapi.server.podnetwork import NamedPods
from kapi.server.respond import error_reply, write_response
from kapi.server.routes import subresources_of
from kapi.server.schemas import Schemas
from kapi.server.services import Services
from kapi.server.workloads import WorkloadConnections
from kapi.storage.base import Storage, StorageError
from kapi.storage.cache import Cache
from kapi.storage.compression import CompressedStorage
from kapi.storage.delayed import DelayedCopy
from kapi.ui import files as ui
from kapi.usage.figures import NodeUsageCache
from kapi.usage.trends import UsageTrends
from kapi.waits import Places
from kapi.worker import Worker
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import outer_collection
from kcore.contracts.pace import KUBERNETES_PACE, MUTATED_KIND, PARAM_KIND, POLICY, WEBHOOK, Delay
from kcore.contracts.private import PrivateRanges
from kcore.env import Env
from kcore.features.choice import ReleaseChoice
from kcore.network.deadlines import Deadlines
from kcore.network.proxy_choice import ProxyChoice
from kcore.network.served_request import HttpRequest


class ApiServer(Services):
    """Builds the services and owns their lifetime. `cache.start` and `bootstrap` make it ready."""

    _bootstrapped = False

    def __init__(self, config: ApiConfig, env: Env, storage: Storage, choice: ReleaseChoice | None = None) -> None:
        """Build the server's parts.

        `choice` is the stored release settings; by default those of `config` apply. Raises BadSetting.
        """
        self.config = config
        self.gaps = GapRecorder(env, config.gap_dir, collection=outer_collection())
        self.env = env
        self.worker = Worker(env.disk)
        self.started = env.clock.wall()
        self.choice = choice or ReleaseChoice.of(record.requested_by(config))
        self.follows_record = choice is not None
        self.gates = gates = self.choice.gates
        self.deprecated_uses = DeprecatedUses()
        self.metrics = Metrics(gates)
        self._built_in = [kind.under(gates) for kind in (*kinds.KINDS, *kinds.GOVERNING)]
        self.storage = storage
        self.cache = Cache(self._readable(storage), env, config.watch_history_mib << 20)
        self.history = History(config, env, self.cache, storage)
        self.catalog = Catalog(apis.served_kinds(self.choice), gates)
        self.schemas = Schemas(gates)
        proxies = ProxyChoice(env.clock, partial(in_cluster, self.cache))
        self.authorization = Authorization(config, env, self.cache, gates, proxies)
        self.rbac = self.authorization.rbac
        self.authz = self.authorization.chain
        self.authentication = Authentication(
            config,
            env,
            self.cache,
            gates,
            proxies=proxies,
            note_use=lambda secret: record_token_use(self.own, secret),
            note_expiry=self.metrics.certificate_expiry.add,
        )
        self.authn = self.authentication.union
        self.tokens = self.authentication.tokens
        self.kubelets = KubeletClient(config, env)
        self.pods = pods = NamedPods(env.net, self.cache, self.kubelets, PrivateRanges(config.private_ranges))
        self.workloads = WorkloadConnections(env)
        self._copies: list[DelayedCopy] = []
        routes = self._paced(SERVICE_LOOKUP_PREFIXES, WEBHOOK, ticks=False)
        transport = partial(BackendTransport, routes, env, pods, pods.private, proxies=proxies)
        self.transport = transport(config.proxy_client_pair)
        self.webhooks = WebhookClient(transport(detours=self.transport.detours), self.worker)
        self.admission = self._admission_chain()
        self.registry = Registry(
            self.cache,
            env,
            self.admission,
            self.schemas.node,
            self.catalog,
            conform=self.schemas.conform,
            worker=self.worker,
        )
        self.own: OwnWrites = OwnWrites(self.registry, env.clock)
        ports = range(config.node_port_min, config.node_port_max + 1)
        self.addresses = ServiceAddresses(self.cache, env, config.service_cidr, ports, config.node_port_address)
        self.defaults = bootstrap.Defaults(self.own, self.addresses)
        self.registry.hooks['services'] = self.addresses
        self.registry.ttl_s = {'events': config.event_ttl_s, 'events.events.k8s.io': config.event_ttl_s}
        self.deadlines = Deadlines()
        reads_max = config.max_requests_inflight
        writes_max = config.max_mutating_requests_inflight
        self.in_flight = inflight.InFlight(reads_max, writes_max)
        self.places = Places()
        self.fairness = PriorityAndFairness(
            self.cache, reads_max + writes_max or inflight.UNLIMITED_SEATS, env.clock.monotonic
        )
        rotation = LogRotation((config.audit_log_maxsize or 100) * 2**20, config.audit_log_maxbackup)
        self.audit_log = audit_log(config.audit_policy_file, config.audit_log_path, env, rotation, gates)
        self.faults = FaultInjector(env.rng)
        self.relay = CatchUpRelay(self.cache, env, config.advertise or config.listen)
        self.figures = NodeUsageCache(self.kubelets.summary, env.clock)
        self.trends = UsageTrends(self.figures, self.cache, env.clock)
        self.custom = CrdRegistrar(
            self.cache, self.catalog, self.schemas, self.transport, env.new_uid, gaps=self.gaps, worker=self.worker
        )
        self.helm = HelmClients()
        self._addons = AddonInstaller(self.own.of_additions(), self.catalog, self.custom, config.chosen_addons)
        self.aggregator = Aggregator(self.cache, self.transport)
        self.discovery = Discovery(self.catalog, self.aggregator, subresources_of)
        self.openapi = OpenApi(self.catalog, self.schemas, self.aggregator, subresources_of)
        self._register_collectors()
        self.live_checks = {'ping': _ping}
        self.ready_checks = {'ping': _ping, 'storage': self._storage_check, 'watch-cache': self._cache_check}

    def _register_collectors(self) -> None:
        self.metrics.registry.register(FlowCollector(self.fairness))
        self.metrics.registry.register(StateCollector(self.cache, self.catalog, self.in_flight, self.aggregator))

    def _paced(self, prefixes: tuple[str, ...], delay: Delay, *, ticks: bool) -> Cache | DelayedCopy:
        """The cache, or at Kubernetes' pace a delayed copy of these resources."""
        if self.config.pace != KUBERNETES_PACE:
            return self.cache
        self._copies.append(DelayedCopy(self.cache, self.env.clock, prefixes, delay, ticks=ticks))
        return self._copies[-1]

    def _readable(self, storage: Storage) -> Storage:
        return CompressedStorage(storage, OlderKubernetesObjects(self._built_in, self.gates).converted)

    def _admission_chain(self) -> AdmissionChain:
        """Load the admission settings and manifests, and build the chain. Raises BadSetting."""
        config = self.config
        admission = load_settings(config.admission_control_config_file, self.env.disk, config.mounted)
        self.pod_security = admission.pod_security
        self.manifests = manifests.load(admission, self.env, self.catalog, self.schemas)
        needs = plugins.Needs(
            cache=self.cache,
            env=self.env,
            worker=self.worker,
            authz=self.authz,
            rbac=self.rbac,
            tokens=self.tokens,
            find_kind=self.catalog.by_kind,
            find_resource=self.catalog.find,
            equivalents=self.catalog.equivalents,
            webhooks=self.webhooks,
            conform=self.schemas.conform,
            node=self.schemas.node,
            kinds=self.catalog,
            gates=self.gates,
            static=self.manifests.objects if self.manifests else {},
            policies=self._paced(POLICY_RESOURCES, POLICY, ticks=True),
            definitions=self._paced((CRD_PREFIX,), PARAM_KIND, ticks=True),
            mutable_definitions=self._paced((CRD_PREFIX,), MUTATED_KIND, ticks=True),
            pod_security=self.pod_security,
            pace=config.pace,
            requires_default_account=config.require_default_account,
        )
        switches = PluginSwitches(
            config.enable_admission_plugins,
            config.disable_admission_plugins,
            config.admission_modules,
            config.machine_programs,
            config.machine_programs_remedy,
        )
        return plugins.chain(needs, switches)

    async def migrate(self) -> None:
        """Convert what other releases of Kubeling have stored, before the cache is loaded. Raises StorageError."""
        current, self.cache.listable_from = await migrated(self.storage, self._built_in, self.config)
        self.cache.storage = self._readable(current)

    async def bootstrap(self, *, written: bool = False) -> None:
        """Write the default objects, unless they are known to be written. Raises StorageUnavailable."""
        for copy in self._copies:  # a cache that was copied from a snapshot has told no observer
            copy.reloaded()
        self.defaults.policy_is_complete = written
        if not written:
            async with self.defaults.startup_deadline():
                await self.defaults.ensure()
                await self._addons.install()
        self._bootstrapped = True

    async def handle(self, request: HttpRequest) -> WireResponse:
        try:
            info = requestinfo.of(request.method, request.raw_path)
        except ValueError as e:
            refusal = error_reply(BadRequest(str(e)))
            return web.Response(status=refusal.status, body=refusal.body, content_type=refusal.content_type)
        if ui.serves(info.path):
            await (
                self.fairness.loop_budget.refusals.wait_for_budget()
            )  # no flow control applies, so other requests go first
            return ui.respond(request, info.path)
        audit_id = request.headers.get('Audit-Id') or self.env.new_uid()
        if not ''.join(request.headers.values()).isascii():
            broken = _not_utf8(request)
            if broken:
                return await write_response(Context(self, request, info, self.env.new_uid()), broken)
        return await serve(Context(self, request, info, audit_id[:128]))

    async def close(self, *, keep_storage: bool = False) -> None:
        await self.figures.close()
        self.deadlines.close()
        self.fairness.loop_budget.deadlines.close()
        await self.kubelets.close()
        await self.workloads.close()
        await self.transport.close()
        await self.authentication.close()
        await self.webhooks.close()
        await self.authorization.close()
        if self.audit_log is not None:
            self.audit_log.close()
        self.history.archive.close()
        if not keep_storage:
            await self.cache.close()

    def background(self) -> dict[str, Callable[[], Coroutine[Any, Any, object]]]:
        """The control loops, by name. Each is restarted when it fails."""
        injects = 'faults' in self.config.chosen_addons
        follow_issuers = self.authentication.follow_configuration
        skips = self.config.skip_unreadable_secrets
        correct_owners = partial(keep_corrected, self.cache, self.catalog, self.custom, skips_secrets=skips)
        return {
            **({'owner references': correct_owners} if self.follows_record else {}),
            **({'fault rules': FaultRules(self.own, self.custom, self.faults).run} if injects else {}),
            **({'history': self.history.recorder.run} if self.history.enabled else {}),
            **({'usage history': self.trends.run} if self.config.kubelet_client_cert else {}),
            **({'admission manifests': self.manifests.run} if self.manifests else {}),
            **({'authorization config': self.authorization.follow} if self.config.authorization_config else {}),
            **({'authentication configuration': follow_issuers} if self.config.authentication_config else {}),
            'definitions': DefinitionLoop(self.own, self.custom).run,
            'apiservices': ApiServices(self.own, self.catalog, self.custom, self.aggregator, self.transport).run,
            'trust': partial(trust.keep, self.own, self.config, self.env.disk),
            'catch-up questions': self.relay.run,
            'defaults': self.defaults.run,
            'add-ons': self._addons.run,
            'address repair': AddressRepair(self.own, self.addresses).run,
            'flow schemas': partial(flows.report_dangling, self.own),
            'staleness': partial(end_stale_watches, self.cache),
            'removed kinds': partial(forget_removed, self.cache, self.catalog, self.metrics, self.aggregator),
            'seats': partial(flows.lend_seats, self.fairness),
        }

    async def _storage_check(self) -> str:
        try:
            await self.cache.storage.current_revision()
        except StorageError as e:
            return str(e) or type(e).__name__
        return ''

    async def _cache_check(self) -> str:
        if self.cache.is_stale:
            return 'it cannot follow the store'
        return '' if self._bootstrapped else 'the first objects are not there yet'


def _not_utf8(request: HttpRequest) -> Reply | None:
    """A refusal if a header is not UTF-8. User names and managers from headers are stored and shown as JSON."""
    for name, value in request.raw_headers:
        if not value.isascii():
            try:
                value.decode()
            except UnicodeDecodeError:
                return error_reply(BadRequest(f'header {name.decode(errors="replace")} is not UTF-8'))
    return None


async def _ping() -> str:
    return ''
