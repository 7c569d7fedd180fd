"""The ConfigMaps `coredns` and `coredns-custom` → the rules of the name server. Pure.

The syntax is the Corefile's. Keys that end in `.override` belong to the block of the root zone, and those that end in
`.server` hold further blocks, as in k3s and AKS. Source: coredns corefile.5.md, plugin/{hosts,rewrite,forward}.
"""

import math
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import PurePath

from kcore.contracts.clusterdns import CLUSTER_DOMAIN, PORT
from kcore.contracts.clusterset import CLUSTERSET_DOMAIN
from kcore.ip import IPAddress, ip_address
from knode.network.dns import syntax
from knode.network.dns.rewrites import Rename, Revert, Rewrite, by_prefix, by_substring, by_suffix, is_name
from knode.network.dns.syntax import FOLDED, Line

COREFILE = 'Corefile'
MACHINE = '/etc/resolv.conf'
"""The target of a `forward` rule that stands for the machine's name servers."""
RULES_MAX = 256
"""Most rewrites, and most forwards, in one block. A query is compared with each."""
EXPRESSIONS_MAX = 64
"""The most regular expressions in all server blocks."""
EXPRESSION_BYTES_MAX = 64 * 1024
"""The memory limit of each regular expression."""
WITHOUT_EFFECT = {
    'bufsize': 1, 'cache': math.inf, 'debug': 0, 'errors': 1, 'health': 1, 'loadbalance': 2, 'log': math.inf, 'loop': 0,
    'prometheus': 1, 'ready': 1, 'reload': 2,
}  # fmt: skip
"""The plugins that change no answer, with the most arguments of each."""
TUNING = frozenset({'expire', 'force_tcp', 'health_check', 'max_concurrent', 'max_fails', 'policy', 'prefer_udp'})
"""The options of `forward` that change no answer."""
_BEFORE_BRACE = frozenset({'expire', 'max_concurrent', 'max_fails', 'no_reverse', 'policy', 'ttl'})
"""The options of `hosts` and `forward` that do not take a closing brace on their line for an argument."""
_GROUP = re.compile(r'\{(\d{1,2})\}')
_HOSTS_OPTIONS = frozenset({'fallthrough', 'no_reverse', 'reload', 'ttl'})
ALL = ('',)
"""The zones that cover every name."""


@dataclass(frozen=True, slots=True)
class Forward:
    """A rule that sends the queries for a zone to other name servers."""

    zone: str
    servers: tuple[str, ...]
    """The name servers to ask, each as `address#port` or MACHINE."""
    excepted: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class HostsScope:
    """The names for which a `hosts` directive has the last word."""

    zones: tuple[str, ...]
    fallthrough: tuple[str, ...]
    """The zones whose unknown names go on to the next plugin."""


@dataclass(slots=True)
class Block:
    """The rules of a server block. Names have no trailing dot, so the root zone is the empty name."""

    rewrites: list[Rewrite] = field(default_factory=list)
    hosts: dict[str, dict[str, None]] = field(default_factory=dict)
    """The addresses of each name."""
    pointers: dict[str, dict[str, None]] = field(default_factory=dict)
    """The host names of each reverse name."""
    forwards: list[Forward] = field(default_factory=list)
    zones: list[str] = field(default_factory=list)
    hosts_scope: HostsScope | None = None
    outside_hosts: list[str] = field(default_factory=list)
    """The names that `hosts` lists outside its zones, and so never answers."""
    cluster_zones: tuple[str, ...] = ()
    """The zones in which the plugin `kubernetes` answers the cluster's names."""
    directives: list[Line] = field(default_factory=list)


def is_within(name: str, zones: Iterable[str]) -> bool:
    return any(not zone or f'.{name}'.endswith(f'.{zone}') for zone in zones)


def parse(files: Mapping[str, str], own: str = '', domain: str = CLUSTER_DOMAIN) -> dict[str, Block]:
    """The blocks by their zones. Raises CorefileError.

    files: the keys of both ConfigMaps. own: the address of cluster DNS.
    """
    reader = _Reader(files, own, domain)
    for name in sorted(files):
        if name == COREFILE or name.endswith('.server'):
            reader.read_blocks(syntax.read(name, files[name], has_servers=True))
    usual = Block(forwards=[Forward('', (MACHINE,))], zones=[''], cluster_zones=ALL)
    root = reader.blocks.setdefault('', usual if COREFILE not in files else Block(zones=['']))
    stock = root.forwards
    root.forwards = []  # a forward of the root zone would hide those after it
    for name in sorted(files):
        if name.endswith('.override'):
            reader.read_plugins(root, syntax.read(name, files[name]))
    root.forwards += stock
    return reader.blocks


def _name(line: Line, text: str) -> str:
    name = text.lower().removesuffix('.')
    if text != '.' and not is_name(name):
        raise line.error(f'{text[:80]!r} is no domain name')
    return name


def _zones(words: Iterable[str]) -> tuple[str, ...]:
    return tuple(word.lower().removesuffix('.') for word in words)


def _address(line: Line, text: str) -> IPAddress:
    try:
        return ip_address(text.replace('%', '?'))  # a scope is no part of a record
    except ValueError:
        raise line.error(f'{text[:80]!r} is no IP address') from None


class _Reader:
    """Turns the directives of a Corefile into blocks of rules."""

    def __init__(self, files: Mapping[str, str], own: str, domain: str) -> None:
        self._domain = domain
        self._files = files
        self._own = own
        self.blocks: dict[str, Block] = {}
        self._expressions = 0
        self._hosts_files: set[str] = set()

    def read_blocks(self, lines: Iterable[Line]) -> None:
        for line in lines:
            if _imports_custom(line):
                continue
            if not line.inner:
                raise line.error(f'{line.words[0][:80]!r} is not followed by a block of plugins')
            if line.words[-1].endswith(','):
                raise line.error('another zone must follow the comma')
            block = Block()
            for key in (word.removesuffix(',') for word in line.words):
                zone = _name(line, key.removeprefix('dns://').removesuffix(f':{PORT}'))
                if self.blocks.setdefault(zone, block) is not block:
                    raise line.error(f'the zone {zone}. has a block already')
                block.zones.append(zone)
            self.read_plugins(block, line.inner)

    def read_plugins(self, block: Block, lines: Iterable[Line]) -> None:
        for line in lines:
            block.directives.append(line)
            _check_line_breaks(line)
            match line.words:
                case ['hosts', *words]:
                    self._hosts(block, line, words)
                case ['rewrite', _, _, *_] if line.inner:
                    raise line.error('a rule of rewrite stands either on its line or in braces')
                case ['rewrite', *words]:
                    block.rewrites.append(self._rewrite(line, [*words, *(w for one in line.inner for w in one.words)]))
                case ['forward', zone, *servers]:
                    block.forwards.append(self._forward(line, zone, servers))
                case ['kubernetes', *zones]:
                    block.cluster_zones = self._cluster_zones(line, zones) or tuple(block.zones)
                case [plugin, *_] if plugin not in WITHOUT_EFFECT and not _imports_custom(line):
                    raise line.error(f'{plugin[:80]!r} is not supported in this form; hosts, rewrite and forward are')
            if max(len(block.rewrites), len(block.forwards)) > RULES_MAX:
                raise line.error(f'a block may have {RULES_MAX} rules of one kind')

    def _cluster_zones(self, line: Line, words: list[str]) -> tuple[str, ...]:
        zones = {_name(line, word) for word in words}
        domains = {self._domain, CLUSTER_DOMAIN}  # the built-in Corefile names the usual one, whichever the cluster has
        other = zones - domains - {'in-addr.arpa', 'ip6.arpa'}
        if other:
            raise line.error(f'the cluster domain is {self._domain}; {min(other)} needs a rewrite')
        return (*zones, self._domain, CLUSTERSET_DOMAIN) if zones & domains else tuple(zones)

    def _hosts(self, block: Block, line: Line, words: list[str]) -> None:
        if block.hosts_scope is not None:
            raise line.error('a block may have the plugin hosts only once; put all entries into one')
        zones = _zones(words[1:] or block.zones)
        fallthrough: tuple[str, ...] = ()
        entries = []
        for one in line.inner:
            if one.words[0] == 'fallthrough':
                fallthrough = _zones(one.words[1:]) or ALL
            elif one.words[0] not in _HOSTS_OPTIONS:
                if fallthrough:
                    raise one.error('the entries of hosts must come before fallthrough')
                entries.append(one)
        block.hosts_scope = HostsScope(zones, fallthrough)
        file = PurePath(words[0]).name if words else ''
        if file in self._files:
            if file in self._hosts_files:
                raise line.error(f'another hosts plugin reads {file} already')
            self._hosts_files.add(file)
            entries += syntax.read_hosts(file, self._files[file])
        elif words and '/' in words[0] and file != 'NodeHosts':  # the names of nodes are always served
            raise line.error(f'no key {file[:80]!r} holds the hosts file')
        reverse = not any(one.words[0] == 'no_reverse' for one in line.inner)
        for entry in entries:
            address = _address(entry, entry.words[0])
            names = [_name(entry, word) for word in entry.words[1:]]
            block.outside_hosts += (name for name in names if not is_within(name, zones))
            for name in (name for name in names if name and is_within(name, zones)):
                block.hosts.setdefault(name, {})[str(address)] = None
                if reverse:
                    block.pointers.setdefault(address.reverse_pointer, {})[name] = None

    def _forward(self, line: Line, zone: str, servers: list[str]) -> Forward:
        excepted: list[str] = []
        for option in line.inner:
            if option.words[0] == 'except':
                excepted += [_name(option, word) for word in option.words[1:]]
            elif option.words[0] not in TUNING:
                raise option.error(f'the option {option.words[0][:80]!r} of forward is not supported')
        if not 0 < len(servers) <= 15 or len(excepted) > RULES_MAX:
            raise line.error(f'forward takes a zone, 1 to 15 servers and at most {RULES_MAX} exceptions')
        return Forward(_name(line, zone), tuple(self._servers(line, servers)), tuple(excepted))

    def _servers(self, line: Line, words: list[str]) -> Iterator[str]:
        for word in words:
            if word == MACHINE:
                yield word
                continue
            found = re.fullmatch(r'(?:dns://)?(?:\[(.+)\]|([\d.]+)):(\d{1,5})', word)
            host, port = (found[1] or found[2], int(found[3])) if found else (word.removeprefix('dns://'), PORT)
            if not 0 < port < 65536 or host == self._own:
                raise line.error(f'forward cannot use {word}: it is this server, or its port is invalid')
            yield f'{_address(line, host)}#{port}'

    def _rewrite(self, line: Line, words: list[str]) -> Rewrite:
        goes_on = words[:1] == ['continue']
        if words[:1] in (['continue'], ['stop']):
            words = words[1:]
        if len(words) == 3:
            words = [words[0], 'exact', *words[1:]]
        match words:
            case ['name', 'exact' | 'prefix' | 'suffix' | 'substring' | 'regex' as how, old, new, *clauses]:
                is_automatic, reverts = self._answers(line, clauses)
                rename = self._rename(line, how, old, new)
                if how == 'suffix' and is_automatic:  # it also covers the other names with that suffix
                    reverts = (Revert(by_suffix(_full(new), _full(old))), *reverts)
                    is_automatic = False
                return Rewrite(rename, goes_on, reverts, is_automatic or how == 'exact', (how, old, new))
        raise line.error('only `rewrite name [exact|prefix|suffix|substring|regex] FROM TO` is supported')

    def _rename(self, line: Line, how: str, old: str, new: str) -> Rename:
        # CoreDNS appends a dot even to a prefix or a substring, which therefore ends with a whole label.
        match how:
            case 'exact':
                return {f'{_name(line, old)}.': f'{_name(line, new)}.'}.get
            case 'regex':
                return self._by_expression(line, old, _full(new))
            case 'suffix':
                return by_suffix(_full(old), _full(new))
        return (by_prefix if how == 'prefix' else by_substring)(_full(old), _full(new))

    def _answers(self, line: Line, words: list[str]) -> tuple[bool, tuple[Revert, ...]]:
        """Read the `answer` clauses of a rule: whether one is `auto`, and the others."""
        if words and words[0] != 'answer':
            raise line.error(f'unexpected {words[0][:80]!r}; an option of rewrite begins with `answer`')
        is_automatic = False
        reverts = []
        while words:
            match words[1:] if words[0] == 'answer' else words:
                case ['auto', *words]:
                    is_automatic = True
                case ['name' | 'value' as part, old, new, *words]:
                    rename = self._by_expression(line, old, _full(new))
                    reverts.append(Revert(rename, of_name=part == 'name', of_value=part == 'value'))
                case _:
                    raise line.error('`answer` takes `auto`, `name FROM TO` or `value FROM TO`')
        if is_automatic and any(revert.of_name for revert in reverts):
            raise line.error('`answer auto` cannot be combined with `answer name`')
        return is_automatic, tuple(reverts)

    def _by_expression(self, line: Line, pattern: str, new: str) -> Rename:
        import re2  # noqa: PLC0415 — most agents never need it

        self._expressions += 1
        if self._expressions > EXPRESSIONS_MAX:
            raise line.error(f'at most {EXPRESSIONS_MAX} regular expressions may be used')
        options = re2.Options()
        options.log_errors = False
        options.max_mem = EXPRESSION_BYTES_MAX
        try:
            compiled = re2.compile(pattern, options)
        except re2.error:
            raise line.error(f'{pattern[:80]!r} is no regular expression of RE2, or too large') from None
        if len(new) > 253 or any(int(number) > compiled.groups for number in _GROUP.findall(new)):
            raise line.error(f'{new[:80]!r} is too long, or names a group that the expression lacks')

        def rename(name: str) -> str | None:
            found = compiled.search(name)
            return _GROUP.sub(lambda group: found[int(group[1])] or '', new) if found else None

        return rename


def _full(text: str) -> str:
    return text.lower().removesuffix('.') + '.'


def _check_line_breaks(line: Line) -> None:
    """Refuse a plugin whose arguments, or those of its last option, would run on into what follows them."""
    plugin, *arguments = line.words
    if len(arguments) > WITHOUT_EFFECT.get(plugin, math.inf):
        raise line.error(f'{plugin} has too many arguments, and each plugin needs a line of its own; {FOLDED}')
    if plugin == 'rewrite' or not (line.inner and line.inner[-1].has_closing_brace):
        return
    last = line.inner[-1]
    is_entry = plugin == 'hosts' and last.words[0] not in _HOSTS_OPTIONS
    if not (is_entry or (plugin in {'hosts', 'forward'} and last.words[0] in _BEFORE_BRACE)):
        raise last.misplaced_brace()


def _imports_custom(line: Line) -> bool:
    """Whether the line imports the keys of `coredns-custom`, which are read without it too."""
    return line.words[:-1] == ['import'] and line.words[-1].endswith(('*.override', '*.server'))
