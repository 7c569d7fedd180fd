"""Injects the fault of one run."""

from functools import partial
from http import HTTPStatus

from kubeling.finder.judging.plan import LAG_S
from kubeling.finder.model import Fault, WriteName
from kubeling.finder.options import FaultKind
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.operator import OperatorRun
from kubeling.testing import faults

PAST_S = 12.0
"""How long an operator that has started keeps its stale view."""


class Injection:
    """A fault on its way. A run calls the public methods in their order."""

    def __init__(self, fault: Fault | None, cluster: FinderCluster, user: str) -> None:
        self._fault = fault
        self._kind = fault.kind if fault else None
        self._cluster = cluster
        self._user = user
        self._rule: faults.Fault | None = None
        self._until_s: float | None = None
        """When the held watches are released, once that is known."""
        self._is_over = False
        self._is_noted = False
        self._began = cluster.clock.now().timestamp(), cluster.faults.revision

    @property
    def is_reached(self) -> bool:
        if self._rule is None:
            return self._kind in {None, FaultKind.REST, FaultKind.POD_TIMING}
        return self._rule.injected > 0

    def before_start(self, past_revision: int) -> None:
        if past_revision:
            self._rule = self._cluster.faults.add(user=self._user, revision=past_revision)

    def after_start(self, operator: OperatorRun) -> None:
        operator.is_disturbed = partial(self._lasts, operator)
        if self._kind in {FaultKind.LAG, FaultKind.PAST}:
            operator.recorder.end_stale_view = partial(self._end_early, operator)
        if self._fault and self._kind is FaultKind.REST:
            operator.recorder.note_fault(self._fault.text, *self._began)

    async def before_steps(self, operator: OperatorRun) -> None:
        fault = self._fault
        if fault is None:
            return
        if fault.write:
            self._rule = self._at_write(fault, fault.write, operator)
        elif fault.kind is FaultKind.LAG:
            self._rule = self._cluster.faults.add(user=self._user, resource=fault.resource, watch='hold')
        elif fault.kind is FaultKind.MISSED_STATE:
            self._rule = self._cluster.faults.add(user=self._user, watch='miss')
        elif fault.kind is FaultKind.POD_TIMING:
            await operator.retime_pods(fault.pods)
            operator.recorder.note_fault(fault.text)

    def after_steps(self, operator: OperatorRun) -> None:
        if self._kind is FaultKind.MISSED_STATE:
            self._until_s = operator.recorder.now_s + 1

    def _at_write(self, fault: Fault, write: WriteName, operator: OperatorRun) -> faults.Fault:
        add = partial(
            self._cluster.faults.add,
            user=self._user,
            verb=write.verb,
            resource=write.resource,
            namespace=write.namespace,
            name=write.name,
            effective=True,
            skip=write.occurrence - 1,
            count=1,
        )
        if fault.kind is FaultKind.CRASH:
            return add(applied=True, then=partial(operator.crash, fault.down_s))
        if fault.status == HTTPStatus.CONFLICT:
            return add(conflict=True)
        return add(applied=fault.kind is FaultKind.LOST_ANSWER, status=fault.status)

    def _end_early(self, operator: OperatorRun) -> bool:
        self._until_s = operator.recorder.now_s
        return self._lasts(operator)

    def _lasts(self, operator: OperatorRun) -> bool:
        """Note the fault when it has struck, and end it when its time is over. Returns whether that is pending."""
        rule = self._rule
        recorder = operator.recorder
        if rule is None or rule.time is None or self._fault is None or self._is_over:
            return False
        if not self._is_noted:
            self._is_noted = True
            recorder.note_fault(self._fault.text, rule.time.timestamp(), rule.revision)
            recorder.note_news()
        if self._kind is FaultKind.LAG and self._until_s is None:
            self._until_s = rule.time.timestamp() + LAG_S
        elif self._kind is FaultKind.PAST and operator.is_up and self._until_s is None:
            self._until_s = recorder.now_s + PAST_S
        if self._until_s is None:
            return False
        if recorder.now_s >= self._until_s:
            self._is_over = True
            rule.remove()
            recorder.note_fault('the watches catch up')
        return True
