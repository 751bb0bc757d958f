/*
 * One transaction, and one change of voters, in every order of events.
 *
 * Islands A and B and the witness W vote in epoch 1. In epoch 2 a spare store S takes the place of
 * one of them. A proposer on each island wants another outcome. A reconciler copies the votes.
 * A process may stop for ever between any two steps, which covers crashes and lost or late
 * messages; a doubled message changes nothing in a store.
 *
 * -DWITHOUT=<rule> takes one rule away, and an assertion must then fail.
 */
#define majority 1
#define firstBallot 2
#define ownBallot 3
#define takeUp 4
#define keepPromise 5
#define oneConfig 6
#define stopOldVoters 7
#define copyMajority 8
#define copyPromises 9
#define storeId 10
#define startedSource 11
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define keeps(rule) (WITHOUT != rule)

/* The three voters are alike, so it does not matter which one leaves. */
#define LEAVING 2
#define SPARE 3
#define NOBODY 4
#define NOTHING 0
#define COMMIT 1
#define ROLLBACK 2
#define QUORUM (keeps(majority) -> 2 : 1)

typedef Store {
  byte promised;
  byte acceptedIn;
  byte accepted;
  byte known = 1; /* the newest epoch that it knows */
  byte voted = 1; /* the last epoch in which it began to vote */
};

Store store[4];
byte outcome; /* the first outcome that a proposer has learned */

#define isVoter(s, e) (e == 1 -> s != SPARE : s != LEAVING)
#define isVoting(s) (store[s].voted == store[s].known)
#define votesIn(s, e) (isVoting(s) && (store[s].known == e || !keeps(oneConfig)))
#define has(set, s) (set & (1 << s))

/* One atomic step of one voter: a promise or, with a state, an acceptance. */
inline vote(s) {
  atomic {
    !has(asked, s) && isVoter(s, epoch) && votesIn(s, epoch) && yes < QUORUM &&
      (ballot >= store[s].promised || (state != NOTHING && !keeps(keepPromise))) ->
    asked = asked | (1 << s);
    yes++;
    store[s].promised = ballot;
    if
    :: state != NOTHING && (store[s].accepted == NOTHING || store[s].acceptedIn != ballot) ->
      store[s].acceptedIn = ballot;
      store[s].accepted = state
    :: state == NOTHING && store[s].accepted != NOTHING &&
        (found == NOTHING || store[s].acceptedIn > foundIn) ->
      foundIn = store[s].acceptedIn;
      found = store[s].accepted
    :: else
    fi
  }
}

/*
 * Ballots are numbers here. Commit tries 0, and then 1 or 3; rollback tries 2, so that its ballot
 * can lie on either side of the other's. Each attempt is in either epoch.
 */
proctype Proposer(byte wanted) {
  byte left = (wanted == COMMIT -> 2 : 1);
  byte epoch, ballot, state, asked, yes, found, foundIn;
next:
  atomic {
    left > 0 ->
    left--;
    asked = 0; yes = 0; found = NOTHING; foundIn = 0; state = NOTHING;
    if
    :: epoch < 2 -> epoch = 1
    :: epoch = 2
    fi;
    if
    :: left == 1 || (wanted == ROLLBACK && !keeps(firstBallot)) -> ballot = 0; state = wanted
    :: left == 0 && wanted == COMMIT -> ballot = (keeps(ownBallot) -> 1 : 2)
    :: left == 0 && wanted == COMMIT -> ballot = 3
    :: else -> ballot = 2
    fi
  }
  do
  :: vote(0)
  :: vote(1)
  :: vote(2)
  :: vote(3)
  :: atomic {
      yes == QUORUM && state == NOTHING ->
      state = (found != NOTHING && keeps(takeUp) -> found : wanted);
      asked = 0; yes = 0; found = NOTHING; foundIn = 0
    }
  :: atomic {
      yes == QUORUM && state != NOTHING ->
      assert(outcome == NOTHING || outcome == state);
      outcome = state;
      asked = 0; yes = 0; ballot = 0; state = NOTHING;
      goto next
    }
  :: atomic { left > 0 -> goto next }
  od
}

/* Reading closes the source: it learns of epoch 2, and votes no more in epoch 1. */
inline read(s) {
  atomic {
    target != NOBODY && !hasPage && !isReady && !has(sources, s) &&
      (isVoter(s, 1) || store[s].voted == 2 || !keeps(startedSource)) ->
    if
    :: keeps(stopOldVoters) -> store[s].known = 2
    :: else
    fi;
    hasPage = true;
    promised = (keeps(copyPromises) -> store[s].promised : store[s].acceptedIn);
    acceptedIn = store[s].acceptedIn;
    accepted = store[s].accepted;
    /* A voter that has started is enough; otherwise it takes two of the three. */
    isReady = store[s].voted == 2 || sources != 0 || !keeps(copyMajority) ||
      (!keeps(startedSource) && s == SPARE);
    sources = (isReady -> 0 : 1 << s)
  }
}

/* Starts one new voter after the other, each with sources of its own. */
proctype Reconciler() {
  byte target = NOBODY;
  byte sources, promised, acceptedIn, accepted;
  bool hasPage, isReady;
  do
  :: atomic { target == NOBODY && store[0].voted < 2 -> target = 0 }
  :: atomic { target == NOBODY && store[1].voted < 2 -> target = 1 }
  :: atomic { target == NOBODY && store[SPARE].voted < 2 -> target = SPARE }
  :: read(0)
  :: read(1)
  :: read(2)
  :: read(3)
  :: atomic {
      hasPage ->
      store[target].known = 2;
      if
      :: promised > store[target].promised -> store[target].promised = promised
      :: else
      fi;
      if
      :: accepted != NOTHING &&
          (store[target].accepted == NOTHING || acceptedIn > store[target].acceptedIn) ->
        store[target].acceptedIn = acceptedIn;
        store[target].accepted = accepted
      :: else
      fi;
      hasPage = false; promised = 0; acceptedIn = 0; accepted = NOTHING
    }
  :: atomic {
      isReady && !hasPage ->
      store[target].voted = 2;
      target = NOBODY; isReady = false
    }
  od
}

init {
  atomic {
    store[SPARE].voted = 0;
    run Proposer(COMMIT);
    run Proposer(ROLLBACK);
    run Reconciler()
  }
  /* The one that leaves may be emptied. It then has another id, under which nobody asks it. */
  if
  :: atomic {
      !keeps(storeId) ->
      store[LEAVING].promised = 0;
      store[LEAVING].acceptedIn = 0;
      store[LEAVING].accepted = NOTHING
    }
  :: else
  fi
}
