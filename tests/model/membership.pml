/* Founding, elections, membership changes and rebuilds, on three or four nodes.
 *
 * scripts/check-model runs this model. docs/internals/model.md states its rules and bounds, and
 * what it leaves out. Each d_step in `node` is one step, and Spin tries every order of steps.
 *
 * Nodes are numbered from 0 and printed from n1. A set of nodes or of entries is a bit mask.
 * (c -> a : b) is Promela's conditional expression. `hidden` variables are not part of the state.
 * A block that would end with a loop ends with `skip`, because Spin cannot jump out of a d_step.
 */

/* ---- Settings. They come from the environment, so that one compiled verifier runs every search. */

#define SETTING(name) c_code { name = atoi(getenv(#name)); }

hidden byte nodes, voters, learners; /* at the start; the other nodes are empty */
hidden byte max_term, max_changes, max_writes, max_lost_disks, max_bootstraps, max_old_disks;
hidden byte admission, adopt_term, catch_up, record, guests, listen, hold, incarnations; /* rules */
hidden byte fixed_goal, confirm, permission, history_id, abandon; /* rules */
hidden byte checks_progress;

/* ---- Properties. Spin reports a violation by the name of its variable. */

hidden byte one_leader_per_term, no_entry_lost, one_history, majority_can_elect;
hidden byte acks_are_true, catching_up_ends;

/* ---- Sets */

#define BIT(n) (1 << (n))
#define BELOW(n) (BIT(n) - 1)
#define IN(n, set) (((set) >> (n)) & 1)
#define MAJORITY(some, all) (2 * size[(some) & (all)] > size[all])

hidden byte size[16], e, h, i, j;

/* ---- Histories. There are at most two. Their IDs are 0 and 1, and a silent node has none. */

byte histories;      /* how many there are */
byte founders_of[2]; /* a list of directories, see Founders */
byte second;         /* the nodes that have stored the ID 1 */

#define HISTORY(n) IN(n, second)
#define NODES_OF(history) (history -> second : ~second)

/* HISTORY_ID: a node acts on no message that has an ID other than its own. */
#define HEARS(n, sender) (HISTORY(n) == HISTORY(sender) || !history_id)

/* ---- Logs. The entries of term t are numbered from START(t). A log is given by its last entry,
 * and the log with the higher number is the more up to date. Entry 0 is the empty log.
 *
 * Both histories count their terms from 1. To give each entry a number of its own, this section
 * files term t of the second under max_term + t. Nodes cannot see that: they compare entries by
 * their PLACE, which stands for the term and index, and is the same for an entry and its TWIN. */

#define TERMS 4
#define PER_TERM 6
#define START(t) (((t) - 1) * PER_TERM + 1)
#define TERM_OF(entry) (((entry) + PER_TERM - 1) / PER_TERM)
#define LOG(n) (leader_log[TERM_OF(last[n])] & BELOW(last[n] + 1))
#define TERM(n) (term[n] + HISTORY(n) * max_term)
#define SPAN (max_term * PER_TERM)
#define ENTRIES_OF(history) (history -> ~BELOW(SPAN + 1) : BELOW(SPAN + 1))
#define PLACE(entry) (entry > SPAN -> entry - SPAN : entry)
#define TWIN(entry) (entry > SPAN -> entry - SPAN : entry + SPAN)

int leader_log[TERMS + 1];   /* the log of each term's leader; 0 if the term has had none */
int committed;               /* the entries that the leader of their term has committed */
byte awaited[TERMS + 1];     /* the entry that a leader must commit before its next change */
byte acks[START(TERMS + 1)]; /* the nodes that have acknowledged an uncommitted entry */
byte list[START(TERMS + 1)]; /* the latest member list up to an entry; 0 if there is none */

#define LIST(its_voters, its_members) ((its_voters) | (its_members) << 4)
#define VOTERS_AT(entry, otherwise) (list[entry] -> list[entry] & 15 : otherwise)
#define MEMBERS_AT(entry, otherwise) (list[entry] -> list[entry] >> 4 : otherwise)
#define VOTERS(n) VOTERS_AT(last[n], recorded[n])
#define MEMBERS(n) MEMBERS_AT(last[n], recorded[n])

/* ---- Nodes */

byte last[4], term[4];
byte recorded[4];    /* the voters that a node counts while its log has no member list */
byte votes[4];       /* of a candidate */
byte leaders, voted; /* the nodes that lead, or have voted, in their current term */
byte silent, voting; /* a node in neither set follows, but does not vote yet */
int admitting[4];    /* of a silent node: the entries whose commit admits it */
byte admitted_by[4]; /* of a node that only follows: the entry that admitted it */
byte changes, writes, lost_disks, bootstraps;

/* ---- Founders. The data directories of a node have the incarnations 1, 2 and 3. A list of
 * directories has two bits for each node: the incarnation, or 0 if the node is not in the list. */

#define ONLY(n, incarnation) ((incarnation) << 2 * (n))
#define INCARNATION(n, directories) (((directories) >> 2 * (n)) & 3)
#define DIRECTORY(n, directories) (3 * (n) + INCARNATION(n, directories) - 1)
#define NAME(n, directories) (INCARNATION(n, directories) -> BIT(n) : 0)
#define NAMES(d) (NAME(0, d) | NAME(1, d) | NAME(2, d) | NAME(3, d))
#define CURRENT(n) ONLY(n, INCARNATION(n, current))
#define CHOICE(n) choice[DIRECTORY(n, current)]

byte current;    /* the directories that the nodes have now */
byte heard[4];   /* the empty directories that have answered an empty node */
byte choice[12]; /* the founders that a directory chose; its answers can outlive it */
byte permitted;  /* the nodes that have the permission to found a cluster */
short called;    /* the directories that a member has called before they chose founders */
byte put_back;   /* the nodes that have started on their directory of an earlier cluster */

/* INCARNATIONS: founders are the same if their directories are, and not merely their names. */
#define SAME(a, b) (incarnations -> a == b : NAMES(a) == NAMES(b))

/* PERMISSION: it is a file in the empty directory, so it ends when the node joins a cluster or
 * loses its disk. Without the rule it is a setting, which stays. */
#define END_PERMISSION(n) permitted = permitted & ~(permission << n)

/* ---- Replication */

inline enter_term(n, t) {
  if
  :: IN(n, leaders) -> for (i : START(TERM(n)) .. last[n]) { acks[i] = 0 }
  :: else
  fi;
  leaders = leaders & ~BIT(n);
  votes[n] = 0;
  voted = (t == term[n] -> voted : voted & ~BIT(n));
  term[n] = t
}

#define MAY_APPEND(l) (IN(l, leaders) && TERM_OF(last[l] + 1) == TERM(l))

inline append(l) {
  e = (leader_log[TERM(l)] -> last[l] + 1 : START(TERM(l)));
  printf("n%d appends entry %d\n", l + 1, e);
  leader_log[TERM(l)] = LOG(l) | BIT(e);
  list[e] = list[last[l]];
  for (i : 0 .. nodes - 1) { admitting[i] = admitting[i] | IN(i, silent) << e }
  last[l] = e;
  acks[e] = BIT(l)
}

/* CATCH_UP: the log has an entry that the leader of the node's term has committed, and that is no
 * older than the admission. That is the earliest goal that a node can get, and it may also wait for
 * any later one. FIXED_GOAL: without the rule, the goal moves to that leader's latest commit. */
#define HAS_CAUGHT_UP(n) \
  (term[n] && LOG(n) & committed & ~BELOW(START(TERM(n))) & ~BELOW(admitted_by[n]) && \
  (fixed_goal || !(committed & leader_log[TERM(n)] & ~LOG(n))))
#define MAY_FINISH(n) (!IN(n, silent | voting) && (!catch_up || HAS_CAUGHT_UP(n)))

hidden byte joiner, could_finish, can_finish;

inline find_who_may_finish(set) {
  set = 0;
  for (joiner : 0 .. nodes - 1) { set = set | (checks_progress && MAY_FINISH(joiner)) << joiner }
}

/* If a commit could take a node's goal away from it, steady writes could do so for ever. */
inline commit(l) {
  for (i : START(TERM(l)) .. last[l]) {
    if
    :: MAJORITY(acks[i], VOTERS(l)) ->
       printf("n%d commits entry %d\n", l + 1, i);
       find_who_may_finish(could_finish);
       committed = committed | BIT(i);
       find_who_may_finish(can_finish);
       catching_up_ends = !(could_finish & ~can_finish);
       assert(catching_up_ends);
       acks[i] = 0
    :: else
    fi
  }
  skip
}

/* HOLD: a leader sends learners nothing before an entry of its term is committed. */
#define MAY_SEND(l, f) (IN(l, leaders) && IN(f, MEMBERS(l) & ~silent) && term[f] <= term[l] && \
  HEARS(f, l) && (!hold || IN(f, VOTERS(l)) || IN(START(TERM(l)), committed)))

/* The follower takes the first entry that it lacks, in place of any that conflict with it. If it
 * has that entry's twin, it sees no conflict, and acknowledges the entry without storing it. */
inline replicate(l, f) {
  enter_term(f, term[l]);
  e = 1;
  do
  :: IN(e, LOG(l) & ~LOG(f)) -> break
  :: else -> e++
  od;
  printf("n%d takes entry %d from n%d\n", f + 1, e, l + 1);
  acks_are_true = histories < 2 || !IN(TWIN(e), LOG(f));
  assert(acks_are_true);
  last[f] = e;
  acks[e] = (TERM_OF(e) == TERM(l) && acks[e] -> acks[e] | BIT(f) : acks[e]);
  commit(l)
}

/* ---- Elections. A candidacy begins with its first vote from a peer, in any later term. */

#define MAY_STAND(c, t) (term[c] < t && t <= max_term && IN(c, voting & VOTERS(c)))
#define MAY_VOTE(v, c, t) ((term[v] < t || term[v] == t && !IN(v, voted)) && \
  IN(v, voting & VOTERS(c)) && PLACE(last[c]) >= PLACE(last[v]) && HEARS(v, c))

inline vote(v, c, t) {
  printf("n%d votes for n%d in term %d\n", v + 1, c + 1, t);
  enter_term(v, t);
  voted = voted | BIT(v);
  votes[c] = votes[c] | BIT(v)
}

inline count_votes(c) {
  if
  :: MAJORITY(votes[c], VOTERS(c)) ->
     printf("n%d leads in term %d\n", c + 1, term[c]);
     one_leader_per_term = !leader_log[TERM(c)];
     assert(one_leader_per_term);
     leaders = leaders | BIT(c);
     votes[c] = 0;
     append(c);
     awaited[TERM(c)] = e;
     commit(c)
  :: else
  fi
}

/* ---- Membership changes */

#define MAY_CHANGE(l) (changes < max_changes && MAY_APPEND(l) && IN(awaited[TERM(l)], committed))

/* CONFIRM: the leader promotes a learner on its report that it has stored that it votes. Without
 * the rule, it is enough that the learner has stopped asking. */
#define SEEMS_TO_VOTE(n) (IN(n, voting) || !confirm && MAY_FINISH(n))

inline change(l, f, is_voter, is_member) {
  changes++;
  append(l);
  list[e] = LIST(VOTERS(l) & ~BIT(f) | is_voter << f, MEMBERS(l) & ~BIT(f) | is_member << f);
  awaited[TERM(l)] = e;
  commit(l)
}

/* ---- Rebuilds. The node's earlier votes and acknowledgements still count. */

/* ADMISSION: only an entry that is younger than the empty directory admits the node. Without the
 * rule, so does the first entry of any node that believes that it leads. */
inline lose_disk(n) {
  printf("n%d loses its disk\n", n + 1);
  lost_disks++;
  enter_term(n, 0);
  last[n] = 0; recorded[n] = 0; admitting[n] = 0; admitted_by[n] = 0;
  for (i : 0 .. nodes - 1) {
    admitting[n] = admitting[n] | (!admission && IN(i, leaders) -> BIT(START(TERM(i))) : 0)
  }
  voting = voting & ~BIT(n);
  silent = silent | BIT(n);
  second = second & ~BIT(n);
  heard[n] = 0;
  END_PERMISSION(n);
  current = current + ONLY(n, 1)
}

/* An empty node starts on its directory of an earlier cluster, which is the second history. That
 * cluster had the same voters, and all of them have the first entry of its term 1. */
#define MAY_PUT_BACK(n) (size[put_back] < max_old_disks && n < voters && IN(n, silent & ~put_back))

inline put_back_old_disk(n) {
  printf("n%d starts on its directory of an earlier cluster\n", n + 1);
  put_back = put_back | BIT(n);
  second = second | BIT(n);
  silent = silent & ~BIT(n);
  voting = voting | BIT(n);
  voted = voted | BIT(n);
  term[n] = 1; last[n] = TWIN(1); recorded[n] = BELOW(voters); admitting[n] = 0
}

/* Any entry can stand for the leader's no-op, and the leader's answer can arrive at any later time.
 * The oldest entry restricts the node least. The node stores the leader's history ID, and a founder
 * of that history votes instead. ADOPT_TERM: the node adopts the term of that leader. */
#define MAY_ADMIT(n, history) (committed & admitting[n] & ENTRIES_OF(history) && \
  !SAME(CHOICE(n), founders_of[history]))

inline admit(n, history) {
  for (e : 1 + history * SPAN .. (1 + history) * SPAN) {
    if
    :: IN(e, committed & admitting[n]) && IN(n, MEMBERS_AT(e, NAMES(founders_of[history]))) ->
       printf("n%d is admitted by entry %d\n", n + 1, e);
       term[n] = (adopt_term -> TERM_OF(PLACE(e)) : 0);
       admitted_by[n] = e;
       silent = silent & ~BIT(n);
       second = second | history << n;
       END_PERMISSION(n);
       called = called & ~BIT(DIRECTORY(n, current));
       admitting[n] = 0; heard[n] = 0
    :: else
    fi
  }
  skip
}

/* A node that may finish has decided to vote, and stops asking. This step stores the decision, and
 * a restart before it leaves the node following. */
inline begin_to_vote(n) {
  printf("n%d votes from now on\n", n + 1);
  silent = silent & ~BIT(n);
  voting = voting | BIT(n);
  admitting[n] = 0; admitted_by[n] = 0
}

/* RECORD: the node stores the founders. Without the rule it counts by its `members` setting, which
 * here names only itself. */
inline finish_rebuild(n) {
  begin_to_vote(n);
  recorded[n] = (record -> NAMES(founders_of[HISTORY(n)]) : BIT(n))
}

/* ---- Founding. The `members` of an empty node can be any list, so it can choose itself and
 * whichever empty nodes it has heard. */

#define IS_UNDECIDED(n) (IN(n, silent) && !CHOICE(n))
#define CALLS(p, n) (!IN(p, silent) && IN(n, MEMBERS(p)))
#define IS_CALLED(n) IN(DIRECTORY(n, current), called)

/* LISTEN: a node that a member's call has reached chooses no founders. Calls can be lost. */
#define MAY_FOUND(n) (max_bootstraps && IS_UNDECIDED(n) && !(listen && IS_CALLED(n)))

hidden byte founders, agreeing, was_called;

/* Finds the nodes among `founders` that have chosen the same ones. */
inline compare_choices() {
  agreeing = 0; was_called = false;
  for (i : 0 .. nodes - 1) {
    if
    :: INCARNATION(i, founders) ->
       j = DIRECTORY(i, (incarnations -> founders : current));
       agreeing = agreeing | SAME(choice[j], founders) << i;
       was_called = was_called || IN(j, called)
    :: else
    fi
  }
}

/* A node without the permission chooses only the founders that one of them has already chosen. */
inline choose(n) {
  founders = heard[n] | CURRENT(n);
  compare_choices();
  if
  :: IN(n, permitted) || agreeing ->
     printf("n%d chooses as founders itself and the nodes that it has heard\n", n + 1);
     CHOICE(n) = founders;
     END_PERMISSION(n);
     heard[n] = 0
  :: else
  fi
}

/* ABANDON: a node that a leader has admitted no longer acts on the founders that it chose. */
#define IS_FOUNDING(n) (IN(n, (abandon -> silent : ~voting)) && CHOICE(n))

/* A founder votes once all have chosen the same founders, which are the ID of their history. A node
 * that already has an ID keeps it. */
inline found(n) {
  founders = CHOICE(n);
  compare_choices();
  if
  :: agreeing == NAMES(founders) ->
     printf("n%d learns that its founders agree\n", n + 1);
     h = histories && !SAME(founders_of[0], founders);
     if
     :: IN(n, silent) && !SAME(founders_of[h], founders) ->
        one_history = histories < (voters > 0) + bootstraps && !was_called;
        assert(one_history);
        histories++;
        founders_of[h] = founders
     :: else
     fi;
     second = second | (h && IN(n, silent)) << n;
     begin_to_vote(n);
     recorded[n] = NAMES(founders)
  :: else
  fi
}

/* ---- The steps of node n. Those with a peer p are repeated for each peer. */

#define STAND(n, p, t) \
  :: d_step { MAY_STAND(n, t) && MAY_VOTE(p, n, t) -> vote(n, n, t); vote(p, n, t); count_votes(n) }

#define WITH_PEER(n, p) \
  STAND(n, p, 1) STAND(n, p, 2) STAND(n, p, 3) STAND(n, p, 4) \
  :: d_step { votes[n] && MAY_VOTE(p, n, term[n]) -> vote(p, n, term[n]); count_votes(n) } \
  :: d_step { MAY_SEND(n, p) && LOG(n) & ~LOG(p) -> replicate(n, p) } \
  :: d_step { MAY_CHANGE(n) && p < nodes && !IN(p, MEMBERS(n)) -> \
       printf("n%d adds n%d\n", n + 1, p + 1); change(n, p, 0, 1) } \
  :: d_step { MAY_CHANGE(n) && IN(p, MEMBERS(n) & ~VOTERS(n)) && SEEMS_TO_VOTE(p) && \
       HEARS(n, p) -> printf("n%d promotes n%d\n", n + 1, p + 1); change(n, p, 1, 1) } \
  :: d_step { MAY_CHANGE(n) && IN(p, MEMBERS(n)) -> \
       printf("n%d removes n%d\n", n + 1, p + 1); change(n, p, 0, 0) } \
  :: d_step { MAY_FOUND(n) && IN(p, silent) && !INCARNATION(p, heard[n]) -> \
       printf("n%d hears that n%d is empty\n", n + 1, p + 1); heard[n] = heard[n] | CURRENT(p) }

proctype node(byte n, peer1, peer2, peer3) {
end:
  do
  WITH_PEER(n, peer1)
  WITH_PEER(n, peer2)
  WITH_PEER(n, peer3)
  :: d_step { VOTERS(n) == BIT(n) && MAY_STAND(n, term[n] + 1) ->
       j = term[n] + 1; vote(n, n, j); count_votes(n) }
  :: d_step { writes < max_writes && MAY_APPEND(n) -> writes++; append(n); commit(n) }
  :: d_step { lost_disks < max_lost_disks && (!IS_UNDECIDED(n) || IN(n, permitted)) ->
       lose_disk(n) }
  :: d_step { MAY_PUT_BACK(n) -> put_back_old_disk(n) }
  :: d_step { MAY_ADMIT(n, 0) -> admit(n, 0) }
  :: d_step { MAY_ADMIT(n, 1) -> admit(n, 1) }
  :: d_step { MAY_FINISH(n) -> finish_rebuild(n) }
  :: d_step { bootstraps < max_bootstraps && MAY_FOUND(n) && !IN(n, permitted) ->
       printf("n%d is bootstrapped\n", n + 1); bootstraps++; permitted = permitted | BIT(n) }
  :: d_step { MAY_FOUND(n) && !IS_CALLED(n) &&
       (CALLS(peer1, n) || CALLS(peer2, n) || CALLS(peer3, n)) ->
       printf("n%d is called by a member\n", n + 1);
       called = called | BIT(DIRECTORY(n, current)); heard[n] = 0 }
  :: d_step { MAY_FOUND(n) -> choose(n) }
  :: d_step { IS_FOUNDING(n) -> found(n) }
  od
}

/* ---- The checks of every state */

/* The leader of a term has every entry that its history commits in an earlier one, now or later. */
inline check_entries() {
  for (i : 1 .. histories * max_term) {
    no_entry_lost = !leader_log[i] ||
      !(committed & ENTRIES_OF(i > max_term) & BELOW(START(i)) & ~leader_log[i]);
    assert(no_entry_lost)
  }
  skip
}

hidden byte own, live, support, is_promised;

/* GUESTS: unless it is the sole voter, v accepts a caller c that it does not know. Without the
 * rule, c must be a founder, or a member in the list of v or of a live member of that list. */
#define TELLS(p, v, c) (IN(p, live & MEMBERS(v)) && IN(c, MEMBERS(p)))
#define ACCEPTS(v, c) (IN(c, MEMBERS(v)) || (guests -> VOTERS(v) != BIT(v) : IN(c, recorded[v]) || \
  TELLS(0, v, c) || TELLS(1, v, c) || TELLS(2, v, c) || TELLS(3, v, c)))

/* `own` are the nodes that vote in history h, and `live` are some of them: a majority of the voters
 * at its last committed entry e. Progress is promised if they are also a majority of any later list
 * in their logs. Then one of them must be able to win. So must one of all nodes, whatever their
 * lists, as long as a cluster that ran from the start has lost no disk. */
#define IS_INTACT (voters && !lost_disks && !h && live == own)

inline check_live_nodes() {
  is_promised = true; majority_can_elect = false;
  for (i : 0 .. nodes - 1) {
    if
    :: !majority_can_elect && IN(i, live) ->
       is_promised = is_promised && (e && !IN(e, LOG(i)) || MAJORITY(live, VOTERS(i)));
       support = 0;
       for (j : 0 .. nodes - 1) { support = support | (last[i] >= last[j] && ACCEPTS(j, i)) << j }
       majority_can_elect = IN(i, VOTERS(i)) && MAJORITY(live & support, VOTERS(i))
    :: else
    fi
  }
  if
  :: (is_promised || IS_INTACT) && !majority_can_elect ->
     for (i : 0 .. nodes - 1) { if :: !IN(i, live) -> printf("n%d is down\n", i + 1) :: else fi }
     assert(majority_can_elect)
  :: else
  fi
}

inline check_progress() {
  for (h : 0 .. histories - 1) {
    own = voting & NODES_OF(h);
    e = 0;
    do
    :: (committed & ENTRIES_OF(h)) >> e + 1 -> e++
    :: else -> break
    od;
    for (live : 1 .. own) {
      if
      :: IS_INTACT || !(live & ~own) && MAJORITY(live, VOTERS_AT(e, NAMES(founders_of[h]))) ->
         check_live_nodes()
      :: else
      fi
    }
  }
  skip
}

/* ---- The start: all nodes are empty, or n1 leads in term 1 and all members have its entry. */

init {
  d_step {
    SETTING(nodes); SETTING(voters); SETTING(learners); SETTING(checks_progress);
    SETTING(max_term); SETTING(max_changes); SETTING(max_writes); SETTING(max_lost_disks);
    SETTING(admission); SETTING(adopt_term); SETTING(catch_up); SETTING(record);
    SETTING(guests); SETTING(listen); SETTING(hold); SETTING(incarnations);
    SETTING(fixed_goal); SETTING(confirm); SETTING(permission); SETTING(history_id);
    SETTING(abandon); SETTING(max_bootstraps); SETTING(max_old_disks);
    histories = (voters > 0) + (max_old_disks > 0);
    assert(histories + max_bootstraps <= 2 && (voters || !max_old_disks));
    assert((histories + max_bootstraps) * max_term <= TERMS);
    assert(max_changes + max_writes < PER_TERM && max_lost_disks <= 2);
    for (i : 1 .. 15) { size[i] = size[i / 2] + i % 2 }
    voting = BELOW(voters + learners);
    silent = BELOW(nodes) & ~voting;
    for (i : 0 .. 3) {
      current = current | ONLY(i, 1);
      founders_of[0] = founders_of[0] | ONLY(i, i < voters);
      last[i] = IN(i, voting);
      term[i] = IN(i, voting);
      recorded[i] = (IN(i, voting) -> BELOW(voters) : 0)
    }
    if
    :: voters ->
       leaders = BIT(0); voted = voting; leader_log[1] = BIT(1); committed = BIT(1); awaited[1] = 1;
       list[1] = (learners -> LIST(BELOW(voters), voting) : 0)
    :: else
    fi;
    if
    :: max_old_disks ->
       founders_of[1] = founders_of[0];
       leader_log[max_term + 1] = BIT(TWIN(1)); committed = committed | BIT(TWIN(1))
    :: else
    fi
  }
  atomic {
    run node(0, 1, 2, 3); run node(1, 0, 2, 3); run node(2, 0, 1, 3);
    if :: nodes == 4 -> run node(3, 0, 1, 2) :: else fi
  }
end:
  do
  :: d_step { check_entries(); if :: checks_progress -> check_progress() :: else fi }
  od
}
