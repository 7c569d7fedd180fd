"""Records a run, and notices when the operator is quiet and when it loops."""

import asyncio
import re
from collections import Counter, deque
from collections.abc import Callable, Iterator
from http import HTTPStatus

from kcore.contracts.simulation import NOWHERE
from kcore.meta.objects import Obj, annotations_of, status_of
from kubeling.finder.judging.panics import panic_in
from kubeling.finder.judging.records import Actor, Effect, Event, Key, Record, State
from kubeling.finder.model import short, without_padding
from kubeling.finder.results import Severity
from kubeling.finder.running import flaws
from kubeling.finder.running.claims import lost_claims
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.objects import Tracker, is_election
from kubeling.testing import Call, Process, Write
from kubeling.testing.site import TESTER

LOOP_WINDOW_S = 30.0
LOOP_REQUESTS = {'update': 150, 'patch': 150, 'delete': 150, 'create': 400}
LOOP_READS = 1_000
"""So many equal requests within the window are a hot loop. Creates count as equal whatever their names."""
LOOP_STREAK = 35
"""So many changes of one object within the window are a hot loop, if no other object changes between them."""
LOOP_CREATIONS = 50
"""So many objects of one name within a step are a loop at any speed."""
LOOP_COLLECTIONS = 10
"""If the garbage collector has deleted so many objects of one name within a step, it takes part in the loop."""
LOOK_GAP_S = 2.0
"""Requests that are further apart belong to different reconciles."""
AFTERMATH_S = 600.0
"""Later changes by the cluster, such as the jobs of a CronJob, no longer follow from the last write."""
LOG_LINES_MAX = 2_000
LOG_CHARS_MAX = 500
_READS = frozenset({'get', 'list', 'watch'})
_INTO_PODS = frozenset({'pods/exec', 'pods/portforward', 'pods/proxy', 'services/proxy'})


class Recorder:
    """Collects the record of the present step."""

    def __init__(self, cluster: FinderCluster, state: State) -> None:
        self._cluster = cluster
        self._tracker = Tracker(state)
        self._before = state
        self._writes_read = len(cluster.writes)
        self._first_write = self._writes_read
        self._first_counted = self._writes_read
        """The position of the first write that counts towards a loop."""
        self._first_line = 0
        self._dials_read = 0
        self._dials: list[tuple[float, str]] = []
        self._events: list[Event] = []
        self._calls: list[tuple[Call, int]] = []
        """The operator's requests, each with the store's revision at its arrival."""
        self._arrivals: dict[tuple[str, Key], deque[float]] = {}
        self._creations: Counter[str] = Counter()
        self._users: set[str] = set()
        self._last_call_s = 0.0
        self._last_write_s = self.now_s
        self.problems: list[Effect] = []
        self.is_cut = asyncio.Event()
        """Set when the run must end before it has settled."""
        self.news_s = self.now_s
        """The time of the last change."""
        self.wakeups = 0
        """How many times the operator has woken up since the last change."""
        self.start_marks: set[str] = set()
        """What shows that the operator has started: `watch` and `election`."""
        self.watched: set[str] = set()
        self.batch_pods: dict[tuple[str, str], Obj] = {}
        """The running pods that are meant to finish, and have no annotation that says when."""
        self.end_stale_view: Callable[[], bool] = lambda: False
        """Lets the operator's watches catch up. Returns whether a fault had held them."""
        cluster.follow_calls(self._note_call)

    @property
    def now_s(self) -> float:
        return self._cluster.clock.now().timestamp()

    @property
    def state(self) -> State:
        return self._tracker.state

    def note_news(self) -> None:
        self.news_s = self.now_s
        self.wakeups = 0

    def note_fault(self, text: str, time_s: float = 0.0, revision: int = 0) -> None:
        revision = revision or self._cluster.faults.revision
        self._events.append(Event(time_s or self.now_s, 'fault', text, revision=revision))

    def cut(self, problem: Effect) -> None:
        if not self.is_cut.is_set():
            self.problems.append(problem)
            self.is_cut.set()

    def read(self) -> None:
        """Take in the writes since the last call."""
        for write in self._cluster.writes_from(self._writes_read):
            self._writes_read += 1
            actor = self._actor(write)
            if actor == 'operator' and is_election(write):
                self.start_marks.add('election')
            if write.resource == 'pods':
                self._note_pod(write)
            event = self._tracker.follow(write, actor)
            if event:
                self._note_event(event, write)

    def read_dials(self, process: Process) -> None:
        addresses = dict.fromkeys(process.refused.since(self._dials_read))
        self._dials_read = process.refused.added
        self._dials += [(self.now_s, address.removesuffix(':53')) for address in filter(self._is_in_cluster, addresses)]

    def record(self, process: Process) -> Record:
        """The record of the step so far."""
        self.read()
        events = sorted([*self._events, *self._refusals()], key=lambda e: (e.revision, not e.change, e.time_s))
        late = [e for e in events if e.request and e.is_routine and e.time_s > self.news_s + LOOK_GAP_S]
        restless = tuple(dict.fromkeys((event.key, path) for event in late for path in event.paths))
        lines = process.log.since(self._first_line)
        if len(lines) > LOG_LINES_MAX:
            del lines[LOG_LINES_MAX // 2 : -LOG_LINES_MAX // 2]
        calls = [call for call, _ in self._calls]
        lasting = () if self.is_cut.is_set() else (*_held(self.state), *(_endless(*field) for field in restless))
        return Record(
            self._before,
            dict(self.state),
            tuple(events),
            (*self.problems, *lasting),
            restless,
            tuple((line.time.timestamp(), _shortened(line.text)) for line in lines),
            tuple(self._dials),
            tuple(f'{call.verb} {call.resource}' for call in calls if flaws.lacks_right(call)),
            self.is_cut.is_set(),
            flaws=tuple(self._flaws(calls, self.output(process))),
            warnings=tuple(dict.fromkeys(warning for call in calls for warning in call.warnings)),
        )

    def output(self, process: Process) -> list[str]:
        """What the operator has printed in this step."""
        return [line.text for line in process.log.since(self._first_line)]

    def _flaws(self, calls: list[Call], output: list[str]) -> Iterator[Effect]:
        panic = panic_in(output)
        if panic and not any(problem.kind == 'exit' for problem in self.problems):  # an exit names its panic
            yield panic
        if not self.is_cut.is_set():
            writes = self._cluster.writes_from(self._first_write)
            yield from lost_claims(self._cluster, self._before, self.state, self._events, writes)
            yield from flaws.refused_writes(calls, self._events, self.state)
            yield from flaws.unstartable(self._cluster, self.state)
            yield from flaws.unobserved(self.state)

    def begin_anew(self, process: Process) -> None:
        self.read()
        self._before = dict(self.state)
        self._first_write = self._writes_read
        self._first_counted = self._writes_read
        self._first_line = process.log.added
        self._tracker.changes.clear()
        for collected in (self._events, self._calls, self.problems, self._creations, self._dials):
            collected.clear()

    def _actor(self, write: Write) -> Actor:
        if write.call is None:
            return 'cluster'
        if write.user == TESTER:
            return 'scenario'
        return 'operator' if write.user in self._users else 'cluster'

    def _note_event(self, event: Event, write: Write) -> None:
        self._events.append(event)
        if event.is_routine:
            return
        if event.actor != 'cluster':
            self._last_write_s = event.time_s
        if event.time_s < self._last_write_s + AFTERMATH_S:
            self.note_news()
        if event.change == 'create' and self._writes_read > self._first_counted:
            self._creations[write.object] += 1
            if self._creations[write.object] >= LOOP_CREATIONS:
                self._note_loop(f'{event.key} is created again and again', event.key)

    def _note_loop(self, text: str, key: Key) -> None:
        """End the run, unless a stale view explains the loop. Then end that view, and count anew.

        Mask.PASSING: an operator that still sees a deleted owner restores each child that the garbage collector takes.
        """
        if self.is_cut.is_set():
            return
        writes = self._cluster.writes_from(self._first_counted)
        collected = Counter(w.object for w in writes if w.verb == 'delete' and w.cause.controller == 'gc')
        if max(collected.values(), default=0) >= LOOP_COLLECTIONS and self.end_stale_view():
            self._first_counted += len(writes)
            self._creations.clear()
            self._arrivals.clear()
        else:
            self.cut(Effect(Severity.HOT_LOOP, 'loop', text, key))

    def _note_pod(self, write: Write) -> None:
        self.batch_pods.pop((write.namespace, write.name), None)
        pod = write.after
        if pod is None or status_of(pod).get('phase') != 'Running' or pod['spec'].get('restartPolicy') == 'Always':
            return
        if not any('/run-for' in key for key in annotations_of(pod)):
            self.batch_pods[write.namespace, write.name] = pod

    def _note_call(self, call: Call) -> None:
        self._users.add(call.user)
        self._calls.append((call, self._cluster.faults.revision))
        time_s = call.time.timestamp()
        if call.resource in _INTO_PODS:
            self._dials.append((time_s, f'{call.name} by {call.resource}'))
        if call.verb == 'watch':
            self.start_marks.add('watch')
            self.watched.add(call.resource)
        elif call.resource != 'leases':
            if time_s > self._last_call_s + LOOK_GAP_S:
                self.wakeups += 1
            self._last_call_s = time_s
        key = Key(call.resource.partition('/')[0], call.namespace, call.name)
        most = LOOP_REQUESTS.get(call.verb, LOOP_READS)
        arrivals = self._arrivals.setdefault((call.verb, key), deque(maxlen=most))
        arrivals.append(time_s)
        is_frequent = len(arrivals) == most and time_s - arrivals[0] < LOOP_WINDOW_S
        if is_frequent or (len(arrivals) > LOOP_STREAK and self._continues_streak(call)):
            self._note_loop(f'the operator repeats {call.verb} {key} without a pause', key)

    def _continues_streak(self, call: Call) -> bool:
        if call.verb in _READS or call.resource in {'leases', 'events'}:
            return False
        latest = self._cluster.writes_from(-LOOP_STREAK)
        written = {(short(write.resource), write.namespace, write.name) for write in latest}
        if len(latest) < LOOP_STREAK or written != {(call.resource.partition('/')[0], call.namespace, call.name)}:
            return False
        return (call.time - latest[0].time).total_seconds() < LOOP_WINDOW_S

    def _refusals(self) -> Iterator[Event]:
        """The operator's writes that failed. Each is shown once."""
        seen = set()
        for call, revision in self._calls:
            if call.verb in _READS or call.status < HTTPStatus.BAD_REQUEST or call.status == HTTPStatus.NOT_FOUND:
                continue
            key = Key(call.resource.partition('/')[0], call.namespace, call.name)
            text = f'{call.verb} {key} fails with {call.status}'
            if (text, call.message) not in seen:
                seen.add((text, call.message))
                yield Event(call.time.timestamp(), 'operator', text, _shortened(call.message), revision=revision)

    def _is_in_cluster(self, address: str) -> bool:
        """Whether `HOST:PORT` means a pod or a Service, and not the Internet."""
        host, _, port = address.rpartition(':')
        if re.fullmatch(r'[\d.]+', host):
            return port != '53' and host.startswith((NOWHERE, '127.')) and not host.startswith('127.0.0.')
        items = (*self._before.values(), *self.state.values())
        names = {item.key.name for item in items if item.key.resource in {'pods', 'services'}}
        return host.partition('.')[0] in names


def _shortened(line: str) -> str:
    """Both ends of a long line, because loggers put the error last. A stack trace in JSON is dropped."""
    line = re.sub(r',"(?:stacktrace|errorVerbose)":"(?:[^"\\]|\\.)*"', '', without_padding(line))
    half = LOG_CHARS_MAX // 2
    return line if len(line) <= LOG_CHARS_MAX else f'{line[:half]}…{line[-half:]}'


def _held(state: State) -> Iterator[Effect]:
    for item in state.values():
        own = [name for name in item.held_by if not name.startswith(('kubernetes.io/', 'foregroundDeletion'))]
        if own:
            yield Effect(Severity.STUCK, 'held', f'{item.key} is deleted, but the finalizer {own[0]} stays', item.key)


def _endless(key: Key, path: str) -> Effect:
    severity = Severity.NOTE if path.startswith(('status', 'metadata.annotations')) else Severity.CHURN
    return Effect(severity, 'restless', f'{path} of {key} never stops changing', key)
