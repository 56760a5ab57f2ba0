// Package natsserver runs the embedded NATS server and defines the subject permissions for both
// embedded and external servers.
//
//	account EFFECTD_USERS                        account EFFECTD (JetStream)
//	  producer ─ effects.api.main.producer.… ──▶ answer ─ endpoints
//	  auditor  ─ $JS.API.DIRECT.GET.EFFECTS  ──▶ EFFECTS, EFFECT_FEED, …
//	  auditor  ◀─ effects.event.> ────────────── feed, live; one way
//	  executor ◀─ effects.exec.main.charge ─┐    ledger ─ effects.log
//	  dispatch ─────────────────────────────┘
//
// There are two accounts because NATS permissions check a message's subject but never its reply
// subject, and JetStream publishes to any reply subject. With a single account, a producer could
// set "Reply: effects.log" on an intake message to store the server's acknowledgement in the log,
// and an auditor could use a read to store arbitrary data there. With two accounts, a reply goes to
// the requester's account, which has no streams.
//
// Invariants:
//
//	N1  Every connection must authenticate with the signature of a known nkey.
//	N2  A connection may use only the subjects granted to its user or service. allow_responses
//	    is never used.
//	N3  No user can publish to effects.log, effects.event, effects.denied or effects.node,
//	    either directly or through a reply subject.
//	N4  No user can create, change or delete a stream or a consumer.
//	N5  No user can read another user's inbox.
//	N6  The connection that replies to users cannot write the log, and the connection that
//	    writes the log cannot read users' subjects.
//	N7  The user list changes under traffic without a server reload. Removed or changed users
//	    are disconnected.
//	N8  An acknowledged message is fsynced.
package natsserver
