"""Assembles the parts of the log store for the agent."""

from collections.abc import Awaitable, Callable

from prometheus_client import CollectorRegistry

from kcore.env import Env
from kcore.logql.model import SECOND
from kcore.meta import quantity
from knode.logs.store.collector import LogCollector
from knode.logs.store.handlers import SearchHandlers
from knode.logs.store.settings import Metrics, Retention
from knode.node.config import NodeConfig


class LogService:
    def __init__(
        self, config: NodeConfig, env: Env, registry: CollectorRegistry, warn: Callable[[str, str], None]
    ) -> None:
        retention = Retention(quantity.value(config.log_store_size), round(config.log_store_age_s * SECOND))
        self.collector = LogCollector(env, config.data_dir, retention, Metrics(registry), warn)
        self.routes = SearchHandlers(env, self.collector).routes()
        self.tasks: dict[str, Callable[[], Awaitable[object]]] = {'collect logs': self.collector.run}
        for name in config.log_targets:
            from knode.logs.store.forward import LogForwarder  # noqa: PLC0415 — it imports the database

            self.tasks[f'forward logs to {name}'] = LogForwarder(config, env, self.collector, name).run
