"""gRPC on our own HTTP/2: `client` makes calls, and `server` serves them. Source: grpc/doc/PROTOCOL-HTTP2.md.

Messages are bytes here. docs/decisions/0015 says why `grpcio` is not used.
"""
