"""ResourceClaims: made from templates for pods, and released when their pods end."""
