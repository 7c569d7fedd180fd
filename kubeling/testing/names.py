"""Finds the names in a test's calls that match nothing, because such a call checks nothing.

A target must have existed, and a built-in kind must be able to have the condition. Everything else may still appear
later, so it is checked at the end of the test.

A custom resource can have the fields and `enum` values of its schema. Without an `enum`, it can have conventional
conditions such as Ready, Failed and Degraded. In `faults.add` and `image`, only a name that resembles another one
fails.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from difflib import get_close_matches
from fnmatch import fnmatchcase
from functools import partial

import orjson

from kapi.faults.rule import RequestMatch
from kapi.server.routes import subresources_of
from kapi.server.service import ApiServer
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.selectors import parse_label_selector
from knode.runtime.scripts import SimulatedProgram, program_of
from kubeling.testing import vocabulary
from kubeling.testing.errors import as_usage
from kubeling.testing.journal import Journal
from kubeling.testing.mistakes import Ledger, Problem
from kubeling.testing.seen import Steps, fields_of
from kubeling.testing.site import ADMIN
from kubeling.testing.vocabulary import CONDITION_TYPE, PHASE, Schema

NAMES_SHOWN = 12


class Names:
    """Checks the names in a test's calls against those that have occurred in the cluster."""

    def __init__(self, journal: Journal, ledger: Ledger, server: Callable[[], ApiServer]) -> None:
        self._journal = journal
        self._seen = journal.seen
        self._ledger = ledger
        self._server = server

    # --- objects

    def absence(self, resource: Resource, name: str, namespace: str | None, selector: str) -> str:
        """Say that no such object has ever existed, or return an empty text."""
        selects = parse_label_selector(selector).matches
        of_kind = self._seen.of(resource.qualified).objects
        here = [seen for seen in of_kind if namespace in {None, seen.namespace}]
        if any(name in {'', seen.name} and selects(dict(seen.labels)) for seen in here):
            return ''
        what = resource.kind
        if name:
            what += f' named {name!r}'
        if selector:
            what += f' with the labels {selector}'
        known = {f'{k}={v}' for seen in here for k, v in seen.labels} if selector else {seen.name for seen in here}
        where = f' in the namespace {namespace!r}' if namespace else ''
        return f'no {what} has existed{where}{_hint(selector or name, known)}'

    def target(self, given: str, resource: Resource, name: str, namespace: str | None, selector: str = '') -> None:
        self._ledger.require(selector or given, lambda: self.absence(resource, name, namespace, selector))

    def namespace(self, pattern: str | None) -> None:
        if pattern:
            self._pattern('namespace', pattern, lambda: self._named('namespaces'))

    def _named(self, resource: str) -> set[str]:
        return {seen.name for seen in self._seen.of(resource).objects}

    # --- conditions

    def condition(self, resource: Resource, text: str) -> None:
        """Check the words and fields of a condition such as `Ready=False` or `{.status.replicas}=3`."""
        if not text.startswith(('{', 'jsonpath=')):
            word = text.removeprefix('condition=').partition('=')[0]
            self._state(resource, word, condition=True, phase=word == text)
            return
        path, _, value = text.removeprefix('jsonpath=').lstrip('\'"{').partition('}')
        steps = vocabulary.steps_of(path if '}' in text else path.rpartition('=')[0] or path)
        self._field(resource, path, steps)
        phase = value.partition('=')[2].strip('\'"')
        if steps == PHASE and phase:
            self._state(resource, phase, condition=False, phase=True)
        wanted = re.search(r"""@\.type *== *["']([^"']*)""", path)
        if steps[:2] == CONDITION_TYPE[:2] and wanted:
            self._state(resource, wanted[1], condition=True, phase=False)

    def _state(self, resource: Resource, word: str, *, condition: bool, phase: bool) -> None:
        key = resource.qualified
        seen = self._seen
        if key in seen.custom:
            schema = self._schema(resource)
            conditions = schema.values(CONDITION_TYPE)
            phases = schema.values(PHASE)
            if not (conditions or phases):
                conditions = phases = vocabulary.CONVENTIONAL.split()
        else:
            conditions, phases = (table.get(key, '').split() for table in (vocabulary.CONDITIONS, vocabulary.PHASES))

        def problem() -> str:
            types = {*conditions, *seen.of(key).conditions} if condition else set()
            states = {*phases, *seen.of(key).phases} if phase else set()
            if word in states or word.lower() in map(str.lower, types):
                return ''
            what = ' or '.join(word for word, applies in (('condition', condition), ('phase', phase)) if applies)
            return f'no {resource.kind} has had the {what} {word!r}{_hint(word, types | states)}'

        self._of_kind(resource, word, problem)

    def _field(self, resource: Resource, path: str, steps: Steps) -> None:
        schema = self._schema(resource)

        def problem() -> str:
            seen = self._seen.of(resource.qualified).fields
            if schema.find(steps) is not None or steps in seen:
                return ''
            parent = steps[:-1]
            known = {*schema.fields(parent), *(other[-1] for other in seen if other and other[:-1] == parent)}
            return f'no {resource.kind} has had the field {path}{_hint(steps[-1], known)}'

        self._of_kind(resource, path, problem)

    def patch(self, resource: Resource, patch: Obj, result: Obj) -> None:
        """Check the fields of a patch that the server has dropped. Those with `$` are directives."""
        kept = set(fields_of(result))
        for steps in sorted(set(fields_of(patch)) - kept):
            if steps[:-1] in kept and not steps[-1].startswith('$'):
                self._field(resource, ''.join(f'.{step}' for step in steps), steps)

    def key(self, resource: Resource, key: str) -> None:
        """Check a key for which a condition's function raised KeyError every time."""
        schema = self._schema(resource)
        seen = self._seen

        def problem() -> str:
            known = {*schema.all_fields(), *(step for steps in seen.of(resource.qualified).fields for step in steps)}
            known |= {label for sighting in seen.of(resource.qualified).objects for label, _ in sighting.labels}
            return '' if key in known else f'the condition raised KeyError({key!r}) every time{_hint(key, known)}'

        self._of_kind(resource, key, problem)

    def _of_kind(self, resource: Resource, name: str, problem: Problem) -> None:
        if resource.qualified in self._seen.custom:
            self._ledger.require_by_the_end(resource, name, problem)
        else:
            self._ledger.require(name, problem)

    def _schema(self, resource: Resource) -> Schema:
        found = self._server().openapi.document(f'{"apis" if resource.group else "api"}/{resource.api_version}')
        return Schema(orjson.loads(found[0]) if found else {}, resource)

    # --- requests and images

    def requests(self, match: RequestMatch, *, only_slips: bool = False) -> None:
        """Check the selection of a budget or a fault rule. Call it on the cluster's event loop.

        only_slips:  accept a name that resembles no other, because a test may show that a rule spares a request.
        """
        with as_usage():
            match.check_names(kind.resource for kind in self._server().catalog)
        self.requests_by_the_end(match, only_slips=only_slips)

    def requests_by_the_end(self, match: RequestMatch, *, only_slips: bool = False) -> None:
        seen = self._seen
        calls = self._journal.calls
        check = partial(self._pattern, only_slips=only_slips)
        for pattern in match.resources:
            check('resource', pattern, lambda: {*self._resources(), *(call.resource for call in calls)})
        check('namespace', match.namespace, lambda: self._named('namespaces'))
        check('name', match.name, lambda: {call.name for call in calls}.union(*map(self._named, seen.read_all())))
        check('user', match.user, self._users)
        check('user_agent', match.user_agent, lambda: {agent for _, agent in seen.callers})

    def _resources(self) -> Iterator[str]:
        for name in self._seen.custom:  # their CRDs may be gone
            yield from (base + below for base in (name, name.partition('.')[0]) for below in ('', '/status', '/scale'))
        for kind in self._server().catalog:
            for below in ('', *(f'/{subresource.name}' for subresource in subresources_of(kind))):
                yield from (kind.resource.plural + below, kind.resource.qualified + below)

    def _users(self) -> set[str]:
        accounts = (f'system:serviceaccount:{a.namespace}:{a.name}' for a in self._seen.of('serviceaccounts').objects)
        return {ADMIN, *accounts, *(user for user, _ in self._seen.callers)}

    def _pattern(self, argument: str, pattern: str, known: Callable[[], set[str]], *, only_slips: bool = False) -> None:
        def problem() -> str:
            names = known()
            whole = f'*{pattern}*' if argument == 'user_agent' else pattern
            if any(fnmatchcase(name, whole) for name in names):
                return ''
            if only_slips and not any(_is_slip(_last_word(pattern), _last_word(name)) for name in names):
                return ''
            return f'{argument}={pattern!r} matched nothing in this test{_hint(pattern, names)}'

        if pattern:
            self._ledger.require_by_the_end((argument, only_slips), pattern, problem)

    def image(self, name: str, programs: Mapping[str, SimulatedProgram]) -> None:
        """Check at the end of the test that an image's name was not mistyped.

        An unused image is a mistake only if a pod ran an image with a similar name and without a script.
        """

        def problem() -> str:
            unused = program_of({}, name)
            images = sorted(self._seen.of('pods').images)
            if any(program_of({name: SimulatedProgram()}, image) is not unused for image in images):
                return ''
            similar = (image for image in images if program_of(programs, image) is unused and _alike(name, image))
            return next((f'no pod had the image {name!r}; did you mean {image!r}?' for image in similar), '')

        self._ledger.require_by_the_end('image', name, problem)


def _alike(one: str, other: str) -> bool:
    """Whether two images differ by their registry or by a slip of the finger. Another tag is no slip."""
    first, second = (re.sub(r'(:[^/@]*)?(@.*)?$', '', image) for image in (one, other))
    return first != second and _is_slip(first.rpartition('/')[2], second.rpartition('/')[2])


def _last_word(name: str) -> str:
    """Shorten a user name to the part after its last colon, and a user agent to the part before its version."""
    return re.sub(r'/v?\d.*', '', name.rpartition(':')[2])


def _is_slip(one: str, other: str) -> bool:
    """Whether two names are equal but for swapped letters or a small edit. Another number is no slip."""
    if one != other and re.sub(r'\d', '', one) == re.sub(r'\d', '', other):
        return False
    return sorted(one) == sorted(other) or bool(get_close_matches(one, [other], cutoff=0.85))


def _hint(name: str, known: Iterable[str]) -> str:
    names = sorted(filter(None, known))
    close = get_close_matches(name, names, 1)
    if close:
        return f'; did you mean {close[0]!r}?'
    return f'; known are {", ".join(names)}' if 0 < len(names) <= NAMES_SHOWN else ''
