"""Gives the loader of admission manifests the schemas, defaults and validation of the API."""

from kapi.admission.configuration import AdmissionSettings
from kapi.admission.manifests import AdmissionManifests
from kapi.admission.matching import CONFIGURATION_GROUP
from kapi.errors import BadRequest, InvalidObject
from kapi.kinds.admissionregistration.base import ConfigurationStrategy
from kapi.registry.catalog import Catalog
from kapi.server.schemas import Schemas
from kcore.env import Env
from kcore.meta.objects import Obj, name_of


def load(settings: AdmissionSettings, env: Env, catalog: Catalog, schemas: Schemas) -> AdmissionManifests | None:
    """The manifests of `--admission-control-config-file`, if it names any. Raises BadSetting."""

    def prepare(manifest: Obj) -> Obj:
        kind = catalog.by_kind(CONFIGURATION_GROUP, 'v1', manifest['kind'])
        if kind is None:
            raise BadRequest(f'this cluster does not serve {manifest["kind"]}')
        obj, _ = schemas.conform(kind.resource, manifest, 'Strict')
        obj.setdefault('metadata', {})
        kind.strategy.default(obj)
        assert isinstance(kind.strategy, ConfigurationStrategy)
        errors = kind.strategy.manifest_errors(obj)
        if errors:
            raise InvalidObject(manifest['kind'], CONFIGURATION_GROUP, name_of(obj), errors)
        return obj

    return AdmissionManifests(settings.directories, env, catalog.gates, prepare) if settings.directories else None
