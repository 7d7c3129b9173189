"""The state machine of the group coordinator: the members, assignments and committed offsets of all group types.

Begin with machine.py, and continue with commands.py and offsets.py. Each group type has a package, whose layout
group_types.py describes. server/coordinators/groups.py runs the machine.
"""
