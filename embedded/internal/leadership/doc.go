// Package leadership decides when a node is the leader of its ledger and when it is a standby.
//
// There is no election. The leader is the incarnation that most recently recorded a `ledger-opened`
// event in the log. Every append specifies the sequence number that it expects, which fences off
// all earlier writers. The timers therefore affect only availability, never safety.
//
//	start ──▶ no leader replies to the probe ──▶ take over ──▶ leader ──┐
//	  │                                              ▲                  │ the log shows
//	  └─────▶ standby ── the leader is silent, ──────┘                  │ a later leader
//	             ▲       or hands over                                  │
//	             └──────────────────────────────────────────────────────┘
//
// A [Member] runs this cycle for one node. The rest of the node submits commands through an
// [Authority], which routes them to the local writer or to the leader. Package roster chooses the
// node that replies to each request.
//
// To start a Member, call [New], [Member.Start], [Member.Listen], [Member.Join] and [Member.Run],
// in that order. To stop it, call [Member.Drain], cancel Run's context, and then call
// [Member.Leave] and [Member.Stop].
//
// Probe replies, on the node subject "alive", and heartbeats have these headers:
//
//	Effectd-Phase         reply: "starting" or "serving"
//	Effectd-Blocked       reply: appends have hung or failed for 2.5 times failover_timeout (L7)
//	Effectd-Time          reply: the ledger time
//	Effectd-Clock-Jumped  reply: the leader distrusts its clock, so a standby may ask to lead (L11)
//	Effectd-Program       both: the node's release, for [FindOlderNodes]
//	Effectd-Unfit         heartbeat: "stopping" or "clock"; the node should not lead
//
// Invariants:
//
//	L1  A leader that has been superseded does not append anything until it takes over again. It
//	    steps down as soon as it reads the new leader's ledger-opened event, or
//	    [Member.HandOverTo] has succeeded.
//	L2  A node starts replying to probes before its ledger-opened event is in the log, and keeps
//	    replying until it is no longer the leader.
//	L3  A standby takes over on its own initiative only if the leader has missed several probes in
//	    a row, and the standby was able to reach the log before the last of those probes, or as
//	    described in L7.
//	L4  A takeover as described in L3, or a takeover at startup, can replace only the leader that
//	    failed to reply.
//	L5  With the default timers, every request gets a reply within 5 seconds, provided that only one
//	    node fails at a time and another node is serving requests. A reply that the network drops is
//	    not repeated unless its node falls silent, because no node learns of the loss.
//	L6  Once a node distrusts the log, it does so permanently, even if its role changes.
//	L7  A leader whose appends keep failing says so in its probe replies, and a standby then takes
//	    over. A takeover is itself an append, so it succeeds only on a node that can append.
//	L8  A node that was replaced as in L7 and leads again does not ask to be replaced again until
//	    it has appended an entry or ten minutes have passed.
//	L9  While a stopping node finishes its work, it leads only if no other node can. It hands over
//	    to a node that starts meanwhile, and takes over from one that exits.
//	L10 A node watches its clock from its start, in every role, and writes nothing while the clock is
//	    not trusted. A standby also distrusts a clock that is ahead of the leader's time, and trusts it
//	    again when it agrees with a leader's trusted clock.
//	L11 A leader that distrusts its clock hands over only to a standby that has seen no jump, and
//	    that agrees with the ledger time.
//	L12 A standby forwards nothing while the log has a format that this version does not write.
//
// A Member reaches its peers, the log and the clock through interfaces, so that the tests can
// simulate crashes and partitions.
package leadership
