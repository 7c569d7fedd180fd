"""What all kinds of this group share: some names belong to the objects in files (`kapi/admission/manifests.py`).

Source: pkg/apis/admissionregistration/validation/static_suffix.go.
"""

from kapi.admission.matching import STATIC_SUFFIX
from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.registry.strategy import Invalid
from kcore.features import ungated
from kcore.meta.objects import Obj

RESERVED_NAME_MESSAGE = (
    f'names ending with "{STATIC_SUFFIX}" are reserved for static manifest-based configurations '
    'and cannot be managed via the API'
)


class ConfigurationStrategy(BuiltinStrategy):
    unconditional_update = False

    def check_create(self, obj: Field) -> None:
        name = obj['metadata']['name']
        if name.text.endswith(STATIC_SUFFIX) and self.gates.is_enabled('ManifestBasedAdmissionControlConfig'):
            name.invalid(RESERVED_NAME_MESSAGE)

    def manifest_errors(self, obj: Obj) -> list[Invalid]:
        """The errors of a static manifest. It may have a reserved name, which is all that `check_create` refuses."""
        return self.found(obj, None, self.check_name, self.check)

    def warn(self, obj: Field) -> None:
        name = obj['metadata']['name']
        if name.text.endswith(STATIC_SUFFIX) and self.gates.is_enabled(ungated.MANIFEST_NAME_WARNING):
            name.warn(RESERVED_NAME_MESSAGE)
