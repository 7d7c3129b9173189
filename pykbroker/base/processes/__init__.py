"""This process and its children: signals, process groups, standard streams and readiness."""
