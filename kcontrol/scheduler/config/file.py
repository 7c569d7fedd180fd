"""A KubeSchedulerConfiguration (kubescheduler.config.k8s.io/v1) becomes a `Policy`."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal, Self

import structlog
from pydantic import AfterValidator, Field, ValidationError, field_validator, model_validator

from kcontrol.scheduler.config.arguments import ApiVersion, Percent, PluginConfig, Section, check_unique
from kcontrol.scheduler.config.points import PluginSet, check_points, enabled_at
from kcontrol.scheduler.framework import Policy, Profile
from kcontrol.scheduler.plugins import DEFAULT_POLICY, PLUGINS
from kcontrol.scheduler.podinfo import DEFAULT_SCHEDULER
from kcore import goyaml
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.mistakes import UNKNOWN_FIELD, Mistake, mistakes

log = structlog.get_logger('kcontrol.scheduler')

PROCESS_FIELDS = (
    'clientConnection',
    'leaderElection',
    'parallelism',
    'delayCacheUntilActive',
    'enableProfiling',
    'enableContentionProfiling',
)
"""Fields that configure upstream's process and affect no placement. The manager's flags apply instead."""


class ProfileSection(Section):
    scheduler_name: str = Field(default=DEFAULT_SCHEDULER, min_length=1)
    percentage_of_nodes_to_score: Percent | None = None
    plugins: Annotated[dict[str, PluginSet], AfterValidator(check_points)] = Field(default={})
    plugin_config: PluginConfig = PluginConfig()

    @field_validator('plugins', mode='before')
    @classmethod
    def _without_nulls(cls, given: object) -> object:
        return {point: one for point, one in given.items() if one is not None} if isinstance(given, dict) else given

    @field_validator('plugin_config', mode='before')
    @classmethod
    def _by_name(cls, given: object) -> object:
        if not isinstance(given, list) or not all(
            isinstance(x, dict) and x.keys() - {'args'} == {'name'} for x in given
        ):
            raise ValueError('must be a list of mappings with "name" and "args"')
        check_unique('plugin', (str(one['name']) for one in given))
        return {str(one['name']): one.get('args') or {} for one in given}

    def profile(self, default_percent: int) -> Profile:
        config = self.plugin_config
        percent = self.percentage_of_nodes_to_score
        made = {plugin.name: plugin for plugin in (*PLUGINS, *config.plugins())}
        return Profile(
            filters={name: made[name] for name in enabled_at('filter', self.plugins) if name in made},
            scorers=[replace(made[name], weight=weight) for name, weight in enabled_at('score', self.plugins).items()],
            sample_percent=default_percent if percent is None else percent,
            preempts='DefaultPreemption' in enabled_at('postFilter', self.plugins),
            candidates_min=config.preemption.min_candidate_nodes_absolute,
            candidates_percent=config.preemption.min_candidate_nodes_percentage,
            volumes_s=config.volumes.bind_timeout_seconds,
            deallocates='DynamicResources' in enabled_at('postFilter', self.plugins),
            devices_s=config.devices.binding_timeout,
        )


class Configuration(Section):
    api_version: ApiVersion
    kind: Literal['KubeSchedulerConfiguration']
    percentage_of_nodes_to_score: Percent = 0
    pod_initial_backoff_seconds: int = Field(int(DEFAULT_POLICY.backoff_s[0]), gt=0)
    pod_max_backoff_seconds: int = Field(int(DEFAULT_POLICY.backoff_s[1]), lt=2**31)
    profiles: list[ProfileSection] = Field(default=[])
    extenders: list[object] = Field(default=[])

    @model_validator(mode='after')
    def _consistent(self) -> Self:
        check_unique('schedulerName', (one.scheduler_name for one in self.profiles))
        if self.pod_max_backoff_seconds < self.pod_initial_backoff_seconds:
            raise ValueError('podMaxBackoffSeconds must be at least podInitialBackoffSeconds')
        if self.extenders:
            raise ValueError('extenders are not supported; run your own scheduler under another schedulerName')
        return self


def parse_policy(document: object) -> Policy:
    """Turn a configuration document into a `Policy`. Raises ValueError, which names each wrong field."""
    if isinstance(document, dict):
        ignored = [name for name in PROCESS_FIELDS if name in document]
        if ignored:
            log.warning('scheduler configuration fields ignored', fields=ignored)
            document = {name: value for name, value in document.items() if name not in ignored}
    try:
        given = Configuration.model_validate(document)
    except ValidationError as e:
        raise ValueError('; '.join(_mistakes(e))) from None
    sections = given.profiles or [ProfileSection()]
    profiles = {one.scheduler_name: one.profile(given.percentage_of_nodes_to_score) for one in sections}
    return Policy(profiles, (given.pod_initial_backoff_seconds, given.pod_max_backoff_seconds))


def read_policy(path: Path, env: Env) -> Policy:
    """Read a `Policy` from a configuration file. Raises BadSetting."""
    try:
        policy = parse_policy(goyaml.load_settings(env.disk.read(path, goyaml.SETTINGS_BYTES_MAX)))
    except OSError as e:
        raise BadSetting(f'--scheduler-config {path.absolute()}: {e.strerror}') from None
    except goyaml.ERRORS as e:
        raise BadSetting(f'--scheduler-config {goyaml.complaint(e, path)}') from None
    if DEFAULT_SCHEDULER not in policy.profiles:
        log.warning('no profile schedules pods without a scheduler name', profiles=[*policy.profiles])
    return policy


def _mistakes(error: ValidationError) -> list[str]:
    found = []
    for path, problem in mistakes(error):
        found.append(str(Mistake(path, 'unknown or not supported' if problem == UNKNOWN_FIELD else problem)))
    return found
