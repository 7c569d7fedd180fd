"""Control loops of priority and fairness: lend seats between levels, and mark flow schemas whose level is missing."""

from typing import NoReturn

import structlog

from kapi.errors import ApiError
from kapi.flow.demand import ADJUSTMENT_S
from kapi.flow.fairness import LEVEL_PREFIX, SCHEMA_PREFIX, PriorityAndFairness
from kapi.flow.objects import dangling_is_current, dangling_status
from kapi.kinds.flowcontrol.flowschema import KIND
from kapi.loops.triggers import Changes
from kapi.registry.own import OwnWrites
from kapi.storage.base import StorageError
from kcore import routine
from kcore.meta.objects import name_of

log = structlog.get_logger('kapi.flow')

RETRY_S = 60.0
MANAGER = 'api-priority-and-fairness-config-consumer-v1'


async def lend_seats(fairness: PriorityAndFairness) -> NoReturn:
    while True:
        await routine.sleep(ADJUSTMENT_S)
        fairness.adjust()


async def report_dangling(own: OwnWrites) -> NoReturn:
    """Keep the Dangling condition of every flow schema up to date."""
    with Changes(own.cache, SCHEMA_PREFIX, LEVEL_PREFIX) as changes:
        while True:
            await _report(own)
            await changes.wait(RETRY_S)


async def _report(own: OwnWrites) -> None:
    levels = {key.removeprefix(LEVEL_PREFIX) for key in own.cache.resource(LEVEL_PREFIX).keys}
    for entry in list(own.cache.resource(SCHEMA_PREFIX).entries.values()):
        if dangling_is_current(entry.obj, levels):
            continue
        try:
            await own.apply_status(
                KIND, entry.obj, dangling_status(entry.obj, levels, own.clock.wall()), manager=MANAGER
            )
        except (ApiError, StorageError) as e:
            log.warning('the condition of a flow schema was not written', schema=name_of(entry.obj), err=str(e))
