"""Two workers that take turns by the lock of `etcd_lock.py`. The exit code is 1 if both have worked in one turn.

kctl chaos etcd --only 'cut program from all' -- python two_workers.py --ignore-lease    # fails
kctl chaos etcd --only 'cut program from all' -- python two_workers.py                   # passes
"""

import argparse
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from etcd_lock import EtcdLock

TTL_S = 2
STEP_S = 0.05


class Job:
    """What the lock protects. It notices when an earlier holder goes on after a later one has begun."""

    def __init__(self, seconds: float, *, heeds_lease: bool) -> None:
        self._heeds_lease = heeds_lease
        self._mutex = threading.Lock()
        self._holder: EtcdLock | None = None
        self._ends_at = time.monotonic() + seconds
        self.turns = 0
        self.has_overlapped = False

    def goes_on(self) -> bool:
        return time.monotonic() < self._ends_at and not self.has_overlapped

    def step(self, lock: EtcdLock, *, is_first: bool) -> bool:
        """Do a little work, unless the lease may have ended. Returns whether it was done."""
        with self._mutex:
            if self._heeds_lease and time.monotonic() >= lock.valid_until:
                return False
            if is_first:
                self._holder = lock
                self.turns += 1
            self.has_overlapped |= self._holder is not lock
            return True


def keep_alive(lock: EtcdLock, job: Job) -> None:
    while job.goes_on() and lock.renew():
        time.sleep(TTL_S / 4)


def work(job: Job) -> None:
    while job.goes_on():
        lock = EtcdLock(os.environ['ETCD_ENDPOINTS'].split(','), '/lock', TTL_S)
        with ThreadPoolExecutor() as beside:
            renewing = beside.submit(keep_alive, lock, job)
            while not renewing.done() and not lock.try_acquire():
                time.sleep(STEP_S)
            if not renewing.done() and job.step(lock, is_first=True):
                while job.goes_on() and job.step(lock, is_first=False):
                    time.sleep(STEP_S)
            lock.give_up()
            renewing.result()


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument('--ignore-lease', action='store_true', help='work on, whether or not the lease is renewed')
    parser.add_argument('--seconds', type=float, default=30.0)
    options = parser.parse_args()
    job = Job(options.seconds, heeds_lease=not options.ignore_lease)
    with ThreadPoolExecutor() as workers:
        list(workers.map(work, [job, job]))
    print('two workers held the lock at once' if job.has_overlapped else f'one worker at a time, in {job.turns} turns')
    return int(job.has_overlapped)


if __name__ == '__main__':
    sys.exit(main())
