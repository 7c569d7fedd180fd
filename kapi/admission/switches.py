"""Which admission plugins are enabled: upstream's defaults, and what the operator turned on or off.

Source: pkg/kubeapiserver/options/plugins.go.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from kapi.admission.chain import Plugin
from kcore.bad_setting import BadSetting
from kcore.contracts.programs import MachinePrograms
from kcore.features import ungated
from kcore.features.gates import Gates

OFF = frozenset({'AlwaysPullImages', 'DenyServiceExternalIPs', 'OwnerReferencesPermissionEnforcement'})
"""Plugins that run only if --enable-admission-plugins names them, as upstream."""
OWN = frozenset(
    {
        'CertificateRequests',
        'DeviceRights',
        'DeviceTaintTimes',
        'FaultRules',
        'InProcess',
        'LocalhostEndpoints',
        'MachinePrograms',
        'PodCertificateSigning',
        'RbacEscalation',
        'TokenSecret',
    }
)
"""Plugins that cannot be disabled. Upstream has them outside of admission, or under other names."""
LATER = {
    'NodeDeclaredFeatureValidator': ungated.DECLARED_FEATURES_PLUGIN,
    'PodResizeValidator': ungated.RESIZE_MUST_FIT_NODE,
    **dict.fromkeys(('JobValidation', 'PodGroupProtection', 'PodGroupWorkloadExists'), ungated.POD_GROUP_PLUGINS),
}
"""For each newer plugin, the release rule from which the flags accept its name.

The plugins for pod groups would act only behind closed gates.
"""


@dataclass(frozen=True, slots=True)
class PluginSwitches:
    """The names of the admission plugins that the operator turned on and off."""

    on: tuple[str, ...] = ()
    off: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    """Python modules with plugins of the operator's own."""
    machine_programs: MachinePrograms = 'allow'
    machine_programs_remedy: str = ''

    def chosen(self, plugins: Sequence[Plugin], gates: Gates) -> list[Plugin]:
        """The enabled ones of `plugins`. Raises BadSetting for a name that is unknown, or in both lists."""
        names = {p.name for p in plugins} - OWN - LATER.keys() | {
            n for n, rule in LATER.items() if gates.is_enabled(rule)
        }
        for flag, given in (('enable', self.on), ('disable', self.off)):
            unknown = [n for n in given if n not in names]
            if unknown:
                known = ', '.join(sorted(names))
                raise BadSetting(f'--{flag}-admission-plugins: {", ".join(unknown)} is unknown; there are {known}')
        both = set(self.on) & set(self.off)
        if both:
            raise BadSetting(f'--enable-admission-plugins and --disable-admission-plugins both name {", ".join(both)}')
        off = (OFF - set(self.on)) | set(self.off)
        if self.machine_programs == 'allow':
            off |= {'MachinePrograms'}
        return [p for p in plugins if p.name not in off and (not p.gate or gates.is_enabled(p.gate))]
