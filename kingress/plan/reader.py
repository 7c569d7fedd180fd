"""Reads the annotations of one Ingress, and reports those that are invalid."""

from collections.abc import Callable

from kcore.meta.objects import Obj, annotations_of, namespace_of
from kingress.plan import guards
from kingress.plan.model import RoutingPlan
from kingress.plan.specs import ALL_REFUSED, PREFIX


class AnnotationReader:
    """Reading an annotation consumes it. Names are those of ingress-nginx, without the prefix."""

    def __init__(self, plan: RoutingPlan, ingress: Obj, *, consequence: str = ALL_REFUSED) -> None:
        """consequence: the sentence that tells what it means for this Ingress to be closed."""
        self.plan = plan
        self.ingress = ingress
        self.left = {k.removeprefix(PREFIX): v for k, v in annotations_of(ingress).items() if k.startswith(PREFIX)}
        self.closes_hosts = False
        self._consequence = consequence
        self._keys: dict[str, str] = {}

    def adopt(self, key: str, name: str, value: str) -> None:
        """Let another controller's annotation stand for one of ingress-nginx, unless the Ingress has that too."""
        if name not in self.left:
            self.left[name] = value
            self._keys[name] = key

    def key(self, name: str) -> str:
        return self._keys.get(name, PREFIX + name)

    def close(self, key: str, why: object) -> None:
        self.closes_hosts |= key.rpartition('/')[2].startswith(guards.OF_HOST)
        self.plan.close(self.ingress, 'InvalidAnnotation', f'{key}: {why}. {self._consequence}')

    def read[T](self, name: str, parse: Callable[[str], T], default: T) -> T:
        """Read an annotation. As in ingress-nginx, an invalid value gives the default."""
        try:
            return parse(self.left.pop(name).strip()) if name in self.left else default
        except ValueError as e:
            self.plan.warn(self.ingress, 'InvalidAnnotation', f'{self.key(name)}: {e}. The default applies')
            return default

    def guard[T](self, name: str, parse: Callable[[str], T]) -> T | None:
        """Read an annotation that restricts or steers. An invalid value closes the Ingress."""
        try:
            return parse(self.left.pop(name).strip()) if name in self.left else None
        except ValueError as e:
            self.close(self.key(name), e)
            return None

    def unless_empty[T](self, name: str, parse: Callable[[str], T]) -> T | None:
        """Like `guard`, for an annotation that is off if it is empty."""
        return self.guard(name, lambda text: parse(text) if text else None)

    def warn_of_ignored(self, keys: list[str], who: str = 'the built-in ingress') -> None:
        if keys:
            self.plan.warn(self.ingress, 'IgnoredAnnotation', f'{who} ignores {", ".join(sorted(keys))}')


def own_key(ingress: Obj, reference: str) -> str:
    """The key of an object that an annotation names, which must be in the Ingress's namespace. Raises ValueError."""
    namespace = namespace_of(ingress)
    name = reference.removeprefix(f'{namespace}/')
    if not name or '/' in name:
        raise ValueError(f'must name an object in namespace {namespace}')
    return f'{namespace}/{name}'
