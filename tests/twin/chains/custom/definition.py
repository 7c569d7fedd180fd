"""The CustomResourceDefinition of one history, and its conversion webhook."""

from dataclasses import dataclass, field

from kcore.meta.objects import Obj
from tests.twin.cases._definitions import INT, KEYS, LIST_TYPE, STR, array, fields
from tests.twin.chains.admission import conversion
from tests.twin.chains.provider import Reply

VERSIONS = ('v1', 'v2')
CRASHES = 'crashes without the image'
"""A webhook that relies on a required field. Upstream's field manager also sends objects that lack it."""
STATUS = fields(
    phase=STR,
    ready=INT,
    conditions=array(fields(name=STR, reason=STR) | {'required': ['name']}, **{LIST_TYPE: 'map', KEYS: ['name']}),
)


@dataclass
class Definition:
    """The definition at one point of a history."""

    specs: dict[str, Obj]
    """The schemas of the fields of `spec`, for each version."""
    renames: dict[str, str]
    """The name in v2 of each field that the webhook renames."""
    has_webhook: bool
    storage: str
    served: list[str]
    required: list[str] = field(default_factory=list)
    has_status: bool = True
    has_scale: bool = True
    is_typed: bool = True
    """Whether the webhook drops the fields that the wanted version lacks, as one with Go's types does."""
    is_trusted: bool = True
    """Whether the definition has the webhook's CA."""

    def name_in(self, version: str, name: str) -> str:
        """What a version calls a field of either version."""
        names = self.renames if version == 'v2' else {new: old for old, new in self.renames.items()}
        return names.get(name, name)

    def versions(self) -> list[Obj]:
        """The value of `spec.versions`."""
        return [self._version(name) for name in self.specs]

    def _version(self, name: str) -> Obj:
        spec = fields(**self.specs[name]) | ({'required': self.required} if self.required else {})
        subresources: Obj = {'status': {}} if self.has_status else {}
        if self.has_scale:
            replicas = self.name_in(name, 'size')
            subresources['scale'] = {'specReplicasPath': f'.spec.{replicas}', 'statusReplicasPath': '.status.ready'}
        return {
            'name': name,
            'served': name in self.served,
            'storage': name == self.storage,
            'schema': {'openAPIV3Schema': fields(spec=spec, status=STATUS)},
            'subresources': subresources,
        }

    def respond(self, behaviour: str, review: Obj) -> Reply:
        """The webhook's response. `behaviour` is CRASHES, or one of those of `twin admission`."""
        if behaviour == CRASHES:
            is_whole = all('image' in (obj.get('spec') or ()) for obj in review['request']['objects'])
            behaviour = 'correct' if is_whole else 'fails'
        return conversion.respond(behaviour, review, self._converted)

    def _converted(self, obj: Obj, api_version: str) -> Obj:
        version = api_version.partition('/')[2]
        found = obj | {'apiVersion': api_version}
        if obj.get('spec'):
            # If both names of a field are there, the order of the JSON must not decide.
            spec = {self.name_in(version, name): obj['spec'][name] for name in sorted(obj['spec'])}
            known = self.specs.get(version, spec) if self.is_typed else spec
            found['spec'] = {name: value for name, value in spec.items() if name in known}
        return found
