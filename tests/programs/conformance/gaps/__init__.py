"""Find the broker code that the conformance suite does not reach, or reaches but does not check."""
