"""The settings of brokers, topics and groups: their definitions, their sources and their validation.

Begin with setting.py, which says how a setting is defined. The broker's definitions are in tables/. loading.py reads the
static settings, broker.py has their effective values, and topic.py resolves those of a topic. Storing and applying a
dynamic change belong in server/.
"""
