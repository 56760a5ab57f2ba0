// Package console implements a node's web console. The console shows effects whose outcome is
// unknown, pending approvals, and who authorized each effect.
//
//	browser ─▶ check Host and Origin ─────▶ session ─▶ page ─▶ the user's reads and commands
//	                                           ▲                        │ same path as NATS requests
//	effectd console ─ signs a challenge ─▶ link ┘                        ▼
//	                                                                 the ledger
//
// The package maintains the following invariants:
//
//	C1  The console has no authority of its own. It acts as the signed-in user, shows only data
//	    that the user may see, and reports the ledger's reason for each refusal.
//	C2  Every change is made by a POST request with a CSRF token that only console pages contain.
//	C3  A sign-in link can be used only once. It is consumed by a POST request, so merely opening
//	    the link does not use it up.
//	C4  A session ends when it expires, when its user is removed or gets a new key, or when the
//	    passkey, account or setting that it relies on is gone. A restart neither ends nor revives it.
//	C5  User input is rendered as text and never affects a page's layout or behavior.
//	C6  Pages can be read without JavaScript. The cost of rendering a page grows with the number
//	    of open effects and tasks, and not with the length of the ledger's history. Counting or
//	    sorting a filtered list, or summing a run, examines a bounded number of effects.
//	C7  A passkey signing page shows everything that the signature covers, without truncation.
//	C8  A page is as fresh as a NATS read: it includes every write acknowledged before the request.
//	C9  A live page is notified of changes even if they happened while it was disconnected.
//	C10 A count or total covers everything that its label describes, never just one page of a list.
//	    The same holds for the order of a list.
//	C11 The result of an action reports only what the ledger can prove. For example, an effect is
//	    not reported as sent just because it was approved.
//	C12 The ledger decides whether an effect may be resent, retried or requested under a new step.
//	    The console only puts that decision into words.
//	C13 A change of an amount is shown as old and new value before it is made, in the unit in which
//	    it is displayed everywhere else.
//	C14 A session from single sign-on works only if the provider has confirmed it within the last
//	    hour. Like any session, it cannot sign a statement or register a passkey.
//	C15 A page does not change while a passkey signs it. If a live update replaces the call that is
//	    ready to sign, the page reports that, and briefly disables the button.
//
// Every list shows an effect's `charged` cost, its contradictions and whether they are open, its
// latest correction, the amount that its completion released, `step_ended`, `unapplied` and
// `token_id`. Every row has the effect's business key or, except for a tool call, its step. An
// effect that ended without a charge shows its maximum cost, marked "not charged".
package console
