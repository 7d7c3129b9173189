// The state space of voter changes. model.py describes the model, and provides the product's rules as callbacks.

#include <algorithm>
#include <array>
#include <cstdint>
#include <numeric>
#include <string>
#include <unordered_map>
#include <vector>

namespace {

constexpr int MAX_NODES = 5;
using Set = int;  // A set of nodes, with one bit for each.
constexpr Set MAY_CHOOSE = -1;
constexpr Set NOT_REPORTED = -1;

int size;  // The number of nodes.

bool has(Set set, int node) { return set >> node & 1; }
int count(Set set) { return __builtin_popcount(set); }

template <class Visit>
void for_each_node(Set set, Visit visit) {
  for (int node = 0; node < size; node++)
    if (has(set, node)) visit(node);
}

template <class Visit>
void for_each_subset(Set set, Visit visit) {
  for (Set subset = set;; subset = (subset - 1) & set) {
    visit(subset);
    if (!subset) return;
  }
}

// -- the product's rules

using Arguments = std::array<int, 1 + MAX_NODES>;
using Callback = int (*)(const int* arguments);

// A function of model.py, which is called once for each combination of arguments.
struct Rule {
  Callback callback;
  std::unordered_map<uint64_t, int> results;

  int operator()(const Arguments& arguments) {
    uint64_t key = 0;
    for (int argument : arguments) key = key << 8 | uint8_t(argument);
    auto [entry, is_new] = results.try_emplace(key);
    if (is_new) entry->second = callback(arguments.data());
    return entry->second;
  }
};

Rule is_quorum, is_full_member, required_voters, is_unsafe_change;

// -- states

struct Node {
  uint8_t age;       // The rank of its history. The higher, the later.
  bool is_current;   // It has the last committed write.
  uint8_t member_of;
  uint8_t recorded;
  uint8_t joining;   // The list that it ran when it received a record that lacks it.
};

struct State {
  std::array<Node, MAX_NODES> nodes;
  bool has_lost_disk;
};

using Packed = unsigned __int128;
using Order = std::array<int, MAX_NODES>;

// Pack a state, with the node `order[n]` renamed to n.
Packed pack(const State& state, const Order& order) {
  auto renamed = [&](Set set) {
    Set result = 0;
    for (int n = 0; n < size; n++) result |= has(set, order[n]) << n;
    return result;
  };
  Packed packed = state.has_lost_disk;
  for (int n = size - 1; n >= 0; n--) {
    const Node& node = state.nodes[order[n]];
    int sets = renamed(node.member_of) << 10 | renamed(node.recorded) << 5 | renamed(node.joining);
    packed = packed << 19 | node.age << 16 | node.is_current << 15 | sets;
  }
  return packed;
}

State unpack(Packed packed) {
  State state{};
  for (int n = 0; n < size; n++, packed >>= 19) {
    auto field = [&](int shift, int bits) { return uint8_t(packed >> shift & ((1 << bits) - 1)); };
    state.nodes[n] = {field(16, 3), field(15, 1) != 0, field(10, 5), field(5, 5), field(0, 5)};
  }
  state.has_lost_disk = packed != 0;
  return state;
}

// Return the same value for all states that differ only in the names of their nodes, or in gaps between their ages.
Packed canonical(State state) {
  Set ages = 1;
  for (int n = 0; n < size; n++) ages |= 1 << state.nodes[n].age;
  for (int n = 0; n < size; n++) state.nodes[n].age = count(ages & ((1 << state.nodes[n].age) - 1));

  // Sort the nodes by properties that do not depend on names. Only nodes that tie must be tried in every order.
  std::array<int, MAX_NODES> rank{};
  for (int n = 0; n < size; n++) {
    const Node& node = state.nodes[n];
    rank[n] += node.age << 20 | node.is_current << 19 | count(node.member_of) << 16 | count(node.recorded) << 13;
    for (int other = 0; other < size; other++)
      rank[other] += (node.age + 1) * (has(node.member_of, other) * 64 + has(node.recorded, other));
  }
  Order order;
  std::iota(order.begin(), order.end(), 0);
  std::sort(order.begin(), order.begin() + size, [&](int a, int b) { return rank[a] * 8 + a < rank[b] * 8 + b; });

  auto advance_order = [&] {
    for (int first = 0, end = 0; first < size; first = end) {
      while (end < size && rank[order[end]] == rank[order[first]]) end++;
      if (std::next_permutation(order.begin() + first, order.begin() + end)) return true;
    }
    return false;
  };
  Packed smallest = pack(state, order);
  while (advance_order()) smallest = std::min(smallest, pack(state, order));
  return smallest;
}

// -- steps

struct Step {
  const char* event;
  Set nodes;  // Those to which the event happens.
  Set voters = 0;
  int leader = 0;
};

const char* const VIOLATION = "elect a leader that lacks a committed write";

bool may_run(const Node& node, int id, Set voters) {
  Set required = required_voters({id, node.member_of, node.recorded, node.joining});
  if (required != MAY_CHOOSE) return required == voters;
  Arguments own_view = {voters, NOT_REPORTED, NOT_REPORTED, NOT_REPORTED, NOT_REPORTED, NOT_REPORTED};
  own_view[1 + id] = node.member_of;
  return !is_unsafe_change(own_view);
}

// Return the nodes of a set that have its latest history.
Set latest_of(const State& state, Set set) {
  int age = 0;
  Set latest = 0;
  for_each_node(set, [&](int n) { age = std::max<int>(age, state.nodes[n].age); });
  for_each_node(set, [&](int n) { latest |= (state.nodes[n].age == age) << n; });
  return latest;
}

// Visit each way in which a term can end. `present` are the voters that can follow, and `quorums` can commit.
template <class Visit>
void end_term(const State& state, Set voters, int leader, Set present, const std::vector<Set>& quorums, Visit visit) {
  const Set everyone = (1 << size) - 1;
  const uint8_t new_age = size + 1;
  auto after_adopting = [&](Set followers) {
    State next = state;
    for_each_node(followers, [&](int n) {
      Node& node = next.nodes[n];
      node.age = new_age;
      node.is_current = true;
      node.recorded = state.nodes[leader].recorded;
      node.joining = node.member_of && !has(node.recorded, n) ? voters : 0;
    });
    return next;
  };
  auto after_recording = [&](Set followers) {
    State next = after_adopting(voters);
    for_each_node(followers, [&](int n) {
      next.nodes[n].age = new_age + 1;
      next.nodes[n].recorded = voters;
      next.nodes[n].joining = 0;
    });
    return next;
  };
  auto after_commit = [&](State next, Set quorum) {
    for_each_node(everyone & ~quorum, [&](int n) { next.nodes[n].is_current = false; });
    return next;
  };

  for_each_subset(present, [&](Set some) {
    if (has(some, leader)) visit(after_adopting(some), {"adopt the epoch", some, voters, leader});
  });
  for (Set quorum : quorums)
    if (has(quorum, leader)) visit(after_commit(after_adopting(quorum), quorum), {"commit a write", quorum, voters, leader});
  if (present != voters) return;

  for_each_subset(voters, [&](Set some) {
    if (has(some, leader)) visit(after_recording(some), {"log the record", some, voters, leader});
    State next = after_commit(after_recording(voters), voters);
    for_each_node(some, [&](int n) { next.nodes[n].member_of = voters; });
    visit(next, {"are admitted after a write of all", some, voters, leader});
  });
}

template <class Visit>
void run_terms(const State& state, Set voters, Visit visit) {
  Set present = 0, full = 0, with_data = 0;
  Arguments reported = {voters, NOT_REPORTED, NOT_REPORTED, NOT_REPORTED, NOT_REPORTED, NOT_REPORTED};
  for_each_node(voters, [&](int n) {
    const Node& node = state.nodes[n];
    if (!may_run(node, n, voters)) return;
    present |= 1 << n;
    full |= is_full_member({node.member_of, voters}) << n;
    with_data |= (node.member_of != 0) << n;
    reported[1 + n] = node.member_of;
  });
  // Voters that are all empty form a new cluster, and nothing can tell that from a mistake.
  if (!with_data) return;

  std::vector<Set> quorums;
  for_each_subset(full, [&](Set some) {
    if (is_quorum({some, voters, voters & ~full})) quorums.push_back(some);
  });
  // This also covers full members that a torn write has made provisional.
  if (is_quorum({present, voters, voters}) && !is_unsafe_change(reported)) quorums.push_back(voters);

  Set leaders = 0;
  for (Set quorum : quorums) {
    for_each_node(latest_of(state, quorum), [&](int n) {
      if (!state.nodes[n].is_current) visit(state, {VIOLATION, quorum, voters, n});
      leaders |= 1 << n;
    });
  }
  for_each_node(leaders, [&](int leader) { end_term(state, voters, leader, present, quorums, visit); });
}

template <class Visit>
void for_each_step(const State& state, Visit visit) {
  for (int n = 0; n < size && !state.has_lost_disk; n++) {
    State next = state;
    next.nodes[n] = {};
    next.has_lost_disk = true;
    visit(next, {"loses its disk", 1 << n});
  }
  for (Set voters = 0; voters < 1 << size; voters++)
    if (count(voters) >= 2) run_terms(state, voters, visit);
}

// -- the search

// The states in the order of their discovery, with an open-addressing index.
struct Visited {
  std::vector<Packed> states;
  std::vector<uint32_t> parents;
  std::vector<uint32_t> index = std::vector<uint32_t>(16);  // A position in `states` plus one, or 0.

  uint32_t& slot_of(Packed state) {
    uint64_t hash = (uint64_t(state) ^ uint64_t(state >> 64) * 0xC2B2AE3D27D4EB4F) * 0x9E3779B97F4A7C15;
    for (uint64_t at = hash >> 32;; at++) {
      uint32_t& slot = index[at & (index.size() - 1)];
      if (!slot || states[slot - 1] == state) return slot;
    }
  }

  void add(Packed state, uint32_t parent) {
    uint32_t& slot = slot_of(state);
    if (slot) return;
    states.push_back(state);
    parents.push_back(parent);
    slot = states.size();
    if (2 * states.size() < index.size()) return;
    index.assign(2 * index.size(), 0);
    for (uint32_t at = 0; at < states.size(); at++) slot_of(states[at]) = at + 1;
  }
};

std::string describe(Set set) {
  std::string text;
  for_each_node(set, [&](int n) { text += std::to_string(n); });
  return "{" + text + "}";
}

std::string describe(const State& state, const Step& step) {
  std::string text;
  for (int n = 0; n < size; n++) {
    const Node& node = state.nodes[n];
    text += "  node " + std::to_string(n) + ": age " + std::to_string(node.age) + ", member of " + describe(node.member_of);
    text += ", recorded " + describe(node.recorded) + (node.joining ? ", joining " + describe(node.joining) : "");
    text += node.is_current ? ", current\n" : "\n";
  }
  if (step.voters) text += "In the list " + describe(step.voters) + " under " + std::to_string(step.leader) + ", ";
  return text + describe(step.nodes) + " " + step.event + "\n";
}

// Describe the steps from an initial state to the one at `at`.
std::string trace(const Visited& visited, uint32_t at) {
  if (visited.parents[at] == at) return "";
  State parent = unpack(visited.states[visited.parents[at]]);
  std::string last;
  for_each_step(parent, [&](const State& next, Step step) {
    if (canonical(next) == visited.states[at]) last = describe(parent, step);
  });
  return trace(visited, visited.parents[at]) + last;
}

}  // namespace

// Search breadth first. Return the trace of a shortest violation, or an empty text.
extern "C" const char* explore(int nodes, const Callback* rules, uint64_t* state_count) {
  static std::string violation;
  violation.clear();
  size = nodes;
  for (Rule* rule : {&is_quorum, &is_full_member, &required_voters, &is_unsafe_change}) *rule = {*rules++, {}};

  Visited visited;
  for (int voter_count = 2; voter_count <= size; voter_count++) {
    State initial{};
    uint8_t voters = (1 << voter_count) - 1;
    for_each_node(voters, [&](int n) { initial.nodes[n] = {1, true, voters, voters, 0}; });
    visited.add(canonical(initial), visited.states.size());
  }
  for (uint32_t at = 0; at < visited.states.size() && violation.empty(); at++) {
    State state = unpack(visited.states[at]);
    for_each_step(state, [&](const State& next, Step step) {
      if (step.event == VIOLATION) violation = trace(visited, at) + describe(state, step);
      visited.add(canonical(next), at);
    });
  }
  *state_count = visited.states.size();
  return violation.c_str();
}
