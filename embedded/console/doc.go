// Package console implements a node's web console. It shows unknown effects, pending approvals, and
// who authorized each effect.
//
//	browser ─▶ check Host and Origin ─────▶ session ─▶ page ─▶ the user's reads and commands
//	                                           ▲                        │ same path as NATS requests
//	effectd console ─ signs a challenge ─▶ link ┘                        ▼
//	                                                                 the ledger
//
// Invariants:
//
//	C1  The console has no authority of its own. It acts as the signed-in user, shows only data
//	    that the user may see, and reports the ledger's reason for each refusal.
//	C2  Every change is a POST with a CSRF token that only console pages contain.
//	C3  A sign-in link works once, through a POST. Opening it does not consume it.
//	C4  A session ends when it expires, or when its user or the key that opened it is removed.
//	C5  User input is rendered as text and never affects a page's layout or behavior.
//	C6  Reading works without JavaScript. The cost of a page grows with the number of open effects
//	    and tasks, and not with the ledger's history.
//	C7  A passkey signing page shows everything that the signature covers, untruncated.
//	C8  A page is as fresh as a NATS read: it includes every write acknowledged before the request.
//	C9  A live page is also notified of changes that happened while it was disconnected.
//	C10 A count or total covers everything that its label names, never just one page of a list.
//	C11 A result reports what the ledger proves. An approval is not reported as a send.
package console
