"""`pykbroker reassign`. `preview` shows and checks a plan, which `pykbroker.tools.reassignment` builds and executes."""
