"""Damages Dockerfiles at random."""

import random

PIECES = [
    *'\\"\'`${}[]=<-:/#%*?!^., \t\n\r\x0b\x1c\x85²٣İſ\udcff',
    *('', '<<', '--', '..', '**', '${A/', '\\\n', '\\u0000', '\\ud800', '[b-a]', '-1', '9' * 5000, 'x' * 300),
]
INSTRUCTIONS = [
    'ARG A=${B:-x} B',
    'ENV A="x y" B=${A#x}${A//x/y}',
    'LABEL "a b"=\'c\'',
    'EXPOSE 80 53/udp 7000-7001',
    'VOLUME ["/data", "b"]',
    'WORKDIR sub/../dir',
    'USER 1:2',
    'STOPSIGNAL SIGQUIT',
    'HEALTHCHECK --interval=1m30s --retries=2 CMD ["a"]',
    'SHELL ["sh", "-c"]',
    'ONBUILD COPY a b',
    'FROM --platform=linux/arm/v7 scratch AS next',
    'COPY --chmod=u+x --chown=1:2 --exclude=[ab] s*/a a /to/',
    'COPY --parents ["sub/./a", "/to"]',
    'COPY <<A ["b"] c\n$A\nA',
    'RUN --mount=type=tmpfs,dst=t,size=1k --mount=type=cache,target=c,uid=1,mode=700 ["true"]',
    'RUN --mount=source=sub,target=/m,rw --mount=type=secret,id=a,env=A <<E\n#!/bin/sh\nE',
]


def damaged(rng: random.Random, text: str) -> str:
    chars = list(text)
    for _ in range(rng.randint(1, 2)):
        place = rng.randrange(len(chars) + 1)
        chars[place : place + rng.randint(0, 3)] = [rng.choice(PIECES)]
    return ''.join(chars)
