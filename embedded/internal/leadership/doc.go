// Package leadership decides when a node leads its ledger and when it is a standby.
//
// There is no election. The leader is the incarnation that last recorded ledger-opened in the log,
// and the log's expected sequence number fences every earlier writer. The timers therefore affect
// only availability, never safety.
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
// The owner of a Member calls [New], [Member.Start], [Member.Listen], [Member.Join] and
// [Member.Run], in this order. To stop, it calls [Member.HandOver], cancels Run, and calls
// [Member.Leave] and [Member.Stop].
//
// Invariants:
//
//	L1  A leader that was superseded appends nothing until it takes over again, and steps down as
//	    soon as it reads the later opening.
//	L2  A node replies to probes from before its opening is in the log until it stops leading.
//	L3  A standby takes over unasked only if the leader missed several probes in a row, and the
//	    standby could reach the log before the last of them.
//	L4  Such a takeover, and the one at a start, replaces only the leader that was found silent.
//	L5  While one node at a time fails and another one is serving, every request gets a reply
//	    within 5 seconds, with the default timers.
//	L6  Distrust is permanent. It survives every change of role.
package leadership
