"""The planted bugs that the whole cluster's simulation must find: `python -m tests.sim.mutants --only cluster`."""

from tests.sim.mutant import Mutant

CLUSTER_MUTANTS = (
    # --- servers that hang ----------------------------------------------------------------------------------------
    Mutant('watches stay at a frozen API server', 'cluster', 6, 'kclient/failover.py',
           '            self._streams.append(response)\n', '            pass\n'),
    Mutant('a server that is cut from the store keeps its watches', 'cluster', 11, 'kapi/loops/staleness.py',
           '                cache.mark_stale()\n', ''),
    # --- the election ---------------------------------------------------------------------------------------------
    Mutant('a leader trusts its Lease for longer than the others wait', 'cluster', 6, 'kclient/election.py',
           'began + self.timing.renew_deadline_s', 'began + 2 * self.timing.renew_deadline_s'),
    Mutant('a candidate compares the time in the Lease with its own clock', 'cluster', 18, 'kclient/election.py',
           'not self._observer.may_take(lease, self._env.clock.monotonic())',
           "(self._env.clock.wall() - datetime.fromisoformat(lease['spec']['renewTime'])).total_seconds() < 15"),
    Mutant('a leader dies of a write that is refused after a freeze', 'unit tests/unit/kclient/test_election.py', 0,
           'kclient/election.py', 'isinstance(cause, Deposed)', 'False'),
    # --- informers ------------------------------------------------------------------------------------------------
    Mutant('a new list does not remove what has vanished', 'cluster', 1, 'kclient/informer.py',
           'sorted(self.store.keys() - staged.keys())', '()'),
    Mutant('an informer resumes at the present', 'cluster', 1, 'kclient/reflector.py',
           'return Watch(rv)', "return Watch('')"),
    # --- the watch cache ------------------------------------------------------------------------------------------
    Mutant('a restarted server resumes watches from before its start', 'cluster', 1, 'kapi/storage/cache.py',
           'if from_rv < oldest:', 'if False:'),
    Mutant('a read does not ask for the revision of the store', 'cluster', 11, 'kapi/storage/cache.py',
           'rv = await self._barrier.revision()', 'rv = self.written'),
)  # fmt: skip
