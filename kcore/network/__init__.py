"""HTTP and TLS for all components, on the connections of `Env.net`.

- Clients: `http` sends requests, and `switching` opens two-way streams. `calls` calls other people's servers, through
  the proxy that `proxy_choice` selects.
- Servers: `serving` runs an aiohttp application, and `http2` is our own HTTP/2. `http1` serves HTTP/1.1 through
  the same interface, `exchange`.
- `grpc` makes and serves calls.
- `relay` copies bytes between two connections.
- TLS: `tls` holds the cluster's own certificates. `trust` and `issuers` verify servers that others have set up.
"""
