"""`pykbroker conformance`, which runs the conformance suite (compat-tests/) against any broker."""
