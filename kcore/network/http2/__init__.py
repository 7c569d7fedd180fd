"""HTTP/2 for any application: streams with flow control and trailers. Source: RFC 9113."""
