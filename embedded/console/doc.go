// Package console is the web console of a node: what is unknown, what waits for a person, who
// allowed what.
//
//	browser ─▶ Host and Origin are ours? ─▶ session ─▶ page ─▶ reads and commands of the user
//	                                           ▲                        │ the same steps as for requests by NATS
//	effectd console ─ signs a challenge ─▶ link ┘                        ▼
//	                                                                 the ledger
//
// Invariants:
//
//	C1  The console has no authority of its own. It asks as the user who is signed in, and shows what
//	    that user may see; what the ledger refuses, it refuses in the same words.
//	C2  Every change is a POST that names a secret which only a page of the console has.
//	C3  A link signs in once, by a POST: whoever only opens it uses nothing up.
//	C4  A session ends with its time, with the removal of its user, and with the key it was opened by.
//	C5  What users wrote is shown as text, and never decides how a page looks or what it does.
//	C6  Reading works without script. What a page costs does not grow with the ledger.
//	C7  A page on which a passkey signs shows all that the signature covers, and cuts nothing short.
//	C8  A page is as fresh as a read by NATS: it has what was acknowledged before it was asked for.
//	C9  A page that follows the ledger is also told of what has changed while it was not connected.
package console
