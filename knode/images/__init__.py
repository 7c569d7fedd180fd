"""Images: OCI images, Python environments, host programs, and the stand-ins for well-known names."""
