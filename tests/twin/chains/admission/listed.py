"""The differences in admission that docs/reference/divergences.md lists."""

import re
from collections.abc import Callable
from typing import Any

from kcore.meta.objects import Obj
from tests.twin.chains.verdicts import ONLY_WE_ALLOW, ONLY_WE_REFUSE, Consequence, Listed

_STRUCTURE = re.compile(r'(?<=Invalid value: )[\w.*&]*[\[{].*[\]})](?=: )|\n.*', re.DOTALL)
"""A structured value in the message of a cause, or the diff that follows the message."""
_GO_DECODER = (
    "cannot unmarshal|couldn't get version/kind|illegal base64|is registered for version|unknown conversion"
    '|must be a string, but is|invalid metadata.labels of type'
)


def _with_causes(change: Callable[[list[Obj]], list[Obj]]) -> Callable[[Any], Any]:
    """A function that changes the causes in each Status of a failed validation. Its message only repeats them."""

    def changed(value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        head, found, _ = str(value.get('message')).partition(' is invalid: ')
        if found and 'causes' in value.get('details', ()):
            causes = change(value['details']['causes'])
            return value | {'message': head + found, 'details': value['details'] | {'causes': causes}}
        return {key: changed(below) for key, below in value.items()}

    return changed


def _as_set(causes: list[Obj]) -> list[Obj]:
    return [dict(items) for items in sorted({tuple(sorted(cause.items())) for cause in causes})]


def _without_structures(causes: list[Obj]) -> list[Obj]:
    return [cause | {'message': _STRUCTURE.sub('', cause['message'])} for cause in causes]


STRUCTURES_AS_JSON = Listed('Errors show structures as JSON', equalised=_with_causes(_without_structures))
ORDER_OF_CAUSES = Listed('The causes of a 422 can have another order', equalised=_with_causes(_as_set))
_ANOTHER_END = Consequence(r'^(response|audit\.response(Status|Object)|reviews\.order)\b')
_LATER_STEP = r'^(reviews\.\w+(\.call\d+)?|audit\.annotations\.\S+): <absent>$'
"""A call of a webhook, or a note of a webhook or a policy, that one side has not come to."""
_ONLY_WE_GO_ON = (ONLY_WE_ALLOW, _ANOTHER_END, Consequence(there=_LATER_STEP), Consequence(r'^stored\.'))
"""Upstream fails early. A call that both sides make must still be the same, and so must the rest of the audit event."""
_ONLY_UPSTREAM_GOES_ON = (
    ONLY_WE_REFUSE,
    _ANOTHER_END,
    Consequence(here=_LATER_STEP),
    Consequence(r'^audit\.annotations\.mutation\..*mutated\W+true', r'mutated\W+false'),
    Consequence(r'^stored\.(changed: true|objects\b)'),
)
LISTED = (
    STRUCTURES_AS_JSON,
    Listed('Errors show structures as JSON', there=r'message: "Invalid value: [-\d: ]+ \+0000 UTC: '),
    Listed('Errors show structures as JSON', there="'Kind' is missing in '", here='is missing in the patched object'),
    ORDER_OF_CAUSES,
    Listed(
        "The error for a webhook's response that cannot be decoded",
        there=rf'^\S*message: .*({_GO_DECODER})',
        here='cannot decode the (Admission|Conversion)Review|expected webhook response of',
    ),
    Listed(
        'Secrets, TokenReviews and `token` subresources are audited',
        there=r'^audit\.(level|requestObject|responseObject|annotations\.patch\.)',
        given=r'\A\S+ \S+/(secrets|token)\b',
    ),
    Listed(
        'Secrets, TokenReviews and `token` subresources are audited',
        there=r'^audit\.responseStatus\.(message|reason|details):',
        here='<absent>$',
        given=r'\A\S+ \S+/(secrets|token)\b',
    ),
    Listed(
        'A dry run of a TokenRequest',
        there=r'^response\.body\.status\.token: "<token>"$',
        here='""$',
        given=r'\APOST \S+/token\?\S*dryRun=All',
    ),
    Listed(
        'An invalid strategic merge patch',
        there=r'^(response|audit)\S*\.(code: 500|reason: <absent>)$',
        here=r'(400|"BadRequest")$',
        given=r'\APATCH \S+/v2/\S+/widgets/.*apply-patch.*"size"|\APATCH .*apply-patch.*"unknown"',
    ),
    Listed(
        'A write to `/scale` that keeps the replicas',
        there=r'^stored\.(changed: true|objects\[0\]\.metadata\.managedFields\.setup )',
        given=r'\A\S+ \S+/scale\b(?!.*"replicas")',
    ),
    Listed(
        'A mutating policy for one version of HorizontalPodAutoscaler',
        there=r'denied request: converting \(v\d.HorizontalPodAutoscaler\) .*unknown conversion',
        consequences=_ONLY_WE_GO_ON,
    ),
    Listed(
        "A webhook's patch that gives a custom resource's metadata a wrong type",
        here=r'^response.body.message: .*cannot unmarshal .* field (Thing|Widget)\.metadata\.',
        given='"/metadata/labels", "text"',
        consequences=_ONLY_UPSTREAM_GOES_ON,
    ),
    Listed(
        'An apply to `/scale` can change',
        there='request to convert CR to an invalid group/version: autoscaling/v1',
        consequences=_ONLY_WE_GO_ON,
    ),
    Listed(
        "The API server's own write of a quota's usage",
        there=r'^reviews\..*"resourcequotas"',
        consequences=(Consequence(r'^reviews\.order:'),),
    ),
)
