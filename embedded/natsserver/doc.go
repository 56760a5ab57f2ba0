// Package natsserver runs the embedded NATS server and defines the subject permissions for both
// embedded and external servers.
//
//	account EFFECTD_USERS                        account EFFECTD (JetStream)
//	  producer ─ effects.requests.main.… ──────▶ EFFECT_REQUESTS
//	  auditor  ─ $JS.API.DIRECT.GET.EFFECTS  ──▶ EFFECTS, EFFECT_FEED, …
//	  auditor  ◀─ effects.event.> ────────────── feed, live; one way
//	  executor ◀─ effects.exec.main.charge ─┐    ledger ─ effects.log
//	  dispatch ─────────────────────────────┘
//	  any user ─ effects.api.… ─▶ answer
//
// Two accounts are needed because NATS checks permissions only for a message's subject, not for its
// reply subject, and JetStream publishes its reply to whichever subject the client names. With a
// single account, a producer could set "Reply: effects.log" on a queued request, and the server's
// acknowledgement would be stored in the log. An auditor could do the same with a read request to
// store arbitrary data there. With two accounts, the reply goes to the requester's account, which
// does not have any streams.
//
// The API stays inside the users' account, because a service import replaces a request's reply
// subject with six random characters. If an open request to the same account already has those, the
// server sends its reply to the newer request. JetStream's replies still run that risk, and so do the
// API's replies among the auditors who have separate accounts.
//
// On the embedded server, dispatch has a separate account, whose requests the users' account
// imports as a stream, with their reply subjects. Any other message to an executor's subject is
// dropped.
//
// On the embedded server, auditors who may read the log can also create pull consumers of the feed,
// which they share. Each of these auditors has a separate account:
//
//	account of one auditor    account EFFECTD_ROUTES       account EFFECTD
//	  own NEXT, ACK ──────────────────────────────────────▶ JetStream
//	  other NEXT, ACK ───────▶ only if it is shared ──────▶ JetStream
//	  CREATE, DELETE, … ──────────────────────────────────▶ gate ─ checks, forwards ─▶ JetStream
//	  effects.api.… ─────────▶ answer, in EFFECTD_USERS
//
// Invariants:
//
//	N1  Every connection must authenticate with a signature from a known nkey.
//	N2  A connection can use only the subjects granted to its user or service. The NATS
//	    `allow_responses` permission is never used.
//	N3  No user can publish to effects.log, effects.event, effects.denied or effects.node,
//	    either directly or through a reply subject.
//	N4  No user can create, change or delete a stream or a consumer, other than a shared consumer.
//	N5  No user can read another user's inbox. An auditor with a separate account may use any
//	    inbox in it.
//	N6  The connection that serves the API is outside the streams' account, and can publish only
//	    replies. The connection that writes to the log cannot subscribe to users' subjects.
//	N7  The user list can be changed while the server is handling traffic, without reloading the
//	    server. Users who are removed or changed are disconnected.
//	N8  A message is fsynced before it is acknowledged.
//	N9  No user can ever pull from, acknowledge for, reset, pause, unpin, update or delete a
//	    consumer of the node or of another user. The name alone tells those from shared consumers,
//	    and no list of denials exists that a change of users or settings could outdate.
//	N10 On the embedded server, a reply to an auditor who may read the log reaches only that
//	    auditor, or a subject on which that auditor may publish.
//	N11 On the embedded server, only dispatch can send a message to an executor's subject, either
//	    directly or through a reply subject.
//	N12 A request to the node or to an executor arrives with its own reply subject, unless it comes
//	    from an auditor with a separate account.
package natsserver
