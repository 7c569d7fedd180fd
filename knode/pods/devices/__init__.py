"""The devices of pods: their ResourceClaims are checked and prepared before the sandbox opens."""
