"""Builds Services of type LoadBalancer."""

NET = '127.192.0'


def service(name, *ports, held='', annotations=None, **spec):
    return {
        'metadata': {'name': name, 'namespace': 'default', 'annotations': annotations or {}},
        'spec': {'type': 'LoadBalancer', 'ports': [{'name': f'p{p}', 'port': p} for p in ports or (80,)], **spec},
        'status': {'loadBalancer': {'ingress': [{'ip': held}] if held else []}},
    }
