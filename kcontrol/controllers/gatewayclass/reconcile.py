"""Marks GatewayClasses as accepted, and lists their features.

A GatewayClass must be accepted before its first Gateway exists, and the ingress proxy does not run until then.
"""

from kcontrol.controller import Ctx, controller
from kcontrol.controllers.gatewayclass.features import FEATURES
from kcore.contracts.ingress import CONTROLLER, GATEWAYCLASSES, ConditionVerdict, build_conditions
from kcore.meta.objects import spec_of, status_of


@controller('gatewayclass', primary=GATEWAYCLASSES)
async def reconcile(c: Ctx, key: str) -> None:
    found = c.get(GATEWAYCLASSES, key)
    if found is None or spec_of(found).get('controllerName') != CONTROLLER:
        return
    verdict = ConditionVerdict()
    if spec_of(found).get('parametersRef'):
        verdict = ConditionVerdict(False, 'InvalidParameters', 'this controller takes no parametersRef')
    new = build_conditions(found, status_of(found).get('conditions'), {'Accepted': verdict}, c.now())
    features = [{'name': name} for name in FEATURES]
    await c.patch_status(GATEWAYCLASSES, found, {'conditions': new, 'supportedFeatures': features})
