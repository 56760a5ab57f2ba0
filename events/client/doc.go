// Package client asks a ledger for effects: payments, deletions, whatever cannot be taken back.
//
//	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
//	result, err := c.Do(ctx, client.Request{
//		Task: "march", Run: "salaries-3", Step: "pay-anna", // the same names are the same payment
//		Operation: "charge", Payload: Charge{Account: "anna", Amount: 250000},
//	})
//	switch r := result.(type) {
//	case client.Settled:  // the outcome is proven
//	case client.Waiting:  // a person has to approve it
//	case client.Unknown:  // possibly done, and not proven: never do it in another way
//	case client.Refused:  // the ledger decided against it, and says what to do
//	case client.Underway: // the context ended first: ask again with the same names
//	}
//
// [Client.Do] asks again after a lost answer, until there is one or its context ends.
// [Client.Serve] does the work for a ledger, as an executor. Both need a connection from [Open].
//
// # One method for each request
//
// All else that a ledger can be asked has a method with the types of the wire (SPEC 6), on a
// connection from [Open] or [Dial]. These ask once:
//
//	Submit(ctx, request) ─▶ effects.api.<tenant>.<principal>.effect.submit ─▶ reply, or
//	    *wire.Error      the ledger refused, with its code; "commit_unknown" and
//	                     "wait_timeout" refuse nothing, and say to ask again
//	    ErrDenied        the NATS server refused: this principal may not ask that
//	    ErrUnreachable   nobody served it; nothing happened
//	    ErrNoAnswer      (also an ErrUnreachable) it may have been served: ask
//	                     again with the same run_id and causal_id
//
// # Invariants
//
//	C1  A request leaves at once or never: nothing is buffered to be sent later.
//	C2  A method for one request sends it once. Only to connect it tries again, where
//	    time was short.
//	C3  Do repeats a request with the same names and content, and under no others. While
//	    an answer may be lost it takes no refusal that was given without a look at the step.
//	C4  Only the ledger decides whether a step may be retried, and the client never renames a step.
//	C5  A result describes the latest attempt of a step, never one that has a successor.
package client
