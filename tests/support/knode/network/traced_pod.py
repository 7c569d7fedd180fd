"""A program that runs Python code as a traced pod. Its arguments are a folder, the network's JSON, and the code."""

import json
import os
import sys

from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Settings

if __name__ == '__main__':
    folder, network, code = sys.argv[1:]
    tracer = Tracer(folder, json.loads(network))
    print(tracer.pid, flush=True)
    child = os.fork()
    if child == 0:
        tracer.enter('c', Settings(layers=[], upper=f'{folder}/upper'))
        os.execv(sys.executable, [sys.executable, '-uISc', f'from socket import *\nsetdefaulttimeout(30)\n{code}'])
    os.waitpid(child, 0)
    tracer.close()
