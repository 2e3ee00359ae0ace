/*
 * calls.pml
 *		A model of a purge that takes only what was ready at its call (src/core/state/call.h, rule C29).
 *
 * One partition has the ready message 0 and the leased message 1. A producer pushes two more, and a consumer gives its message
 * back. The server may store a checkpoint and crash at any moment, and then replays its log and decides the purge.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define NONE	9
#define LOG_MAX	6

mtype = {APPEND, RELEASE, REQUEST, EXEMPT, DECISION};

/* What is stored: the positions, the messages that exist as bits, the lease, and the logged call. */
typedef Kept
{
	byte next;
	byte exist;
	bool leased;
	bool logged;
	byte bound;
	bool keeps_returned
};

Kept live;
Kept stored;
byte mark;

/* The open call, which a crash takes. */
bool open;
byte open_bound = NONE;
bool open_returned;

mtype kind[LOG_MAX];
byte argument[LOG_MAX];
byte seq;
byte synced;

byte stable = 2;				/* the positions below it are settled */
byte ready_at_call;				/* as bits */
bool committed;
bool crashed;
byte i;

#define MIN(a, b) (a < b -> a : b)
#define BELOW(n) ((1 << (n)) - 1)

inline copy(to, from)
{
	to.next = from.next; to.exist = from.exist; to.leased = from.leased;
	to.logged = from.logged; to.bound = from.bound; to.keeps_returned = from.keeps_returned
}

inline decide()
{
	live.exist = live.exist & ~(BELOW(MIN(live.bound, live.next)) & ~(live.leased || live.keeps_returned -> 2 : 0));
	live.logged = false
}

/* The argument of EXEMPT is twice the bound, plus 1 if the leased message has come back. */
inline apply(n)
{
	if
	:: kind[n] == APPEND ->
		live.bound = (live.logged && VARIANT != 1 -> MIN(live.bound, live.next) : live.bound);
		live.exist = live.exist | 1 << live.next;
		live.next++
	:: kind[n] == RELEASE -> live.leased = false; live.keeps_returned = live.logged && VARIANT != 2
	:: kind[n] == REQUEST -> live.logged = true
	:: kind[n] == EXEMPT ->
		live.bound = MIN(live.bound, argument[n] / 2);
		live.keeps_returned = live.keeps_returned || argument[n] % 2
	:: kind[n] == DECISION -> decide()
	fi
}

inline append(what, with)
{
	kind[seq] = what; argument[seq] = with; apply(seq); seq++
}

/* No message is lost but those that were ready at the call of a committed purge, and these are gone. */
inline check()
{
	assert(live.exist == (BELOW(live.next) & ~(committed -> ready_at_call : 0)))
}

proctype producer()
{
	do
	:: d_step { !crashed && live.next < 4 && stable == live.next -> append(APPEND, 0) }
	:: d_step { !crashed && stable < live.next -> open_bound = (open -> MIN(open_bound, stable) : open_bound); stable++ }
	:: break
	od
}

proctype consumer()
{
end:
	d_step { !crashed -> open_returned = open; append(RELEASE, 0) }
}

proctype checkpointer()
{
end:
	d_step { !crashed -> copy(stored, live); stored.bound = (VARIANT == 3 -> NONE : live.bound); mark = seq; synced = seq }
}

proctype purge()
{
end_call:
	d_step { !crashed -> open = true; ready_at_call = BELOW(stable) & ~(live.leased -> 2 : 0) };
end_request:
	d_step { !crashed -> append(REQUEST, 0) };
end_unsettled:
	d_step { !crashed -> open_bound = (stable < live.next && VARIANT != 4 -> MIN(open_bound, stable) : open_bound) };
end_exempt:
	d_step { !crashed -> append(EXEMPT, 2 * open_bound + open_returned) };
end_commit:
	d_step { !crashed -> synced = (VARIANT == 5 -> synced : seq); committed = true };
end_decision:
	d_step { !crashed -> append(DECISION, 0); check() }
}

/* The WAL keeps the request of a committed purge. Of the other entries that are not synced, any end may be lost. */
proctype crash()
{
	atomic
	{
		crashed = true;
		do
		:: seq > synced && !(committed && kind[seq - 1] == REQUEST) -> seq--
		:: break
		od;
		copy(live, stored);
		for (i : mark .. seq - 1)
		{
			apply(i)
		};
		if
		:: live.logged && committed -> decide()
		:: else
		fi;
		check()
	}
}

init
{
	atomic
	{
		live.next = 2; live.exist = 3; live.leased = true; live.bound = NONE;
		copy(stored, live);
		run producer(); run consumer(); run checkpointer(); run purge(); run crash()
	}
}
