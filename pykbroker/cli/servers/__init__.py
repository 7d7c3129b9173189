"""The commands that run one server, and those that prepare its settings. assembly/ runs the nodes."""
