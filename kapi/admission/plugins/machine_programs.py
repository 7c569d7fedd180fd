"""MachinePrograms: with `--machine-programs refuse`, no pod of any namespace may name a program of the machine.

Workloads get a warning. A pod keeps the images that it had before, so it can still be changed and deleted. A node's
mirror pod only shows what that machine's administrator runs.
"""

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.podsecurity.checks import named, with_new_images
from kapi.admission.podsecurity.templates import RESOURCES_WITH_TEMPLATES, template_of
from kapi.authz.node import node_of
from kcore.contracts.programs import needs_machine, programs_refusal
from kcore.meta.objects import spec_of


class MachinePrograms(Plugin):
    name = 'MachinePrograms'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'pods'), *RESOURCES_WITH_TEMPLATES})
    subresources = frozenset({'', 'ephemeralcontainers'})

    def __init__(self, remedy: str) -> None:
        """remedy: what the owner does to allow such programs."""
        self._refusal = programs_refusal('cluster', remedy)

    async def validate(self, a: Attributes) -> None:
        if a.obj is None or node_of(a.user.groups, a.user.name):
            return
        is_pod = a.kind.resource.plural == 'pods'
        spec = spec_of(a.obj if is_pod else template_of(a.obj))
        new = with_new_images(spec, spec_of(a.old) if is_pod and a.old else {})
        found = [c for c in new if needs_machine(c.get('image') or '')]
        if not found:
            return
        text = f'{named(found)} must not use a host:, py:// or venv: image: {self._refusal}'
        if is_pod:
            raise a.forbidden(text)
        a.warnings.append(f'its pods will be refused: {text}')
