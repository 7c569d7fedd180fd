"""`kctl why` names the command that allows programs of the machine."""

from kapi.history.changes import Ref
from kapi.why import remedies
from kapi.why.refusals import refusal
from kcore.contracts.programs import programs_refusal
from kcore.meta.gvk import PODS

ADVICE = 'Use a container image, or to allow them, run `kctl cluster restart --machine-programs allow`.'


def test_the_refusal_of_the_api_server_or_of_a_node_becomes_the_advice():
    remedy = 'run `kctl cluster restart --machine-programs allow`'
    pod = Ref.of(PODS, {'metadata': {'name': 'p', 'namespace': 'default'}})
    finding = refusal(pod, 'The creation of a pod', f'pods "p" is forbidden: {programs_refusal("cluster", remedy)}')
    assert finding.message == 'The creation of a pod was refused: its image is a program of the machine.'
    assert list(finding.advice) == [ADVICE]
    assert (
        remedies.advice_for(remedies.STARTS, f'image "host:/a" is refused: {programs_refusal("node", remedy)}')
        == ADVICE
    )
