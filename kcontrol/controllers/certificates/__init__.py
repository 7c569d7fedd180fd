"""CertificateSigningRequests: approve those of nodes, sign what is approved, clear away what is old.

Irreversible: a request is deleted for its age by its own fields, and only under a plausible clock.
"""
