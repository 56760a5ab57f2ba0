// Package client is the Go client for effectd. Use it to submit effects, such as payments,
// deletions and other irreversible actions, to a ledger, which performs each at most once.
//
// # Run a function once
//
// Start a node with `effectd dev`, and pass the dangerous call to [Once], with a key from your own
// records. A later call with the same name, key and payload returns the stored value:
//
//	id, err := client.Once(ctx, "refund", "order-7", map[string]int{"cents": 1400},
//		func(ctx context.Context) (string, error) {
//			return refundOrder(ctx, "order-7", 1400)
//		})
//
// If the program crashes inside the function, the outcome is unknown. A later call then returns a
// [*OnceError] without calling the function, until an operator has settled the outcome.
//
// # Let effectd make the call
//
// Describe the call in an operation file, start the node, and open a task with a budget:
//
//	effectd init
//	cp charge.yaml effectd-data/operations/
//	effectd serve    # in a second terminal
//	effectd task open march --budget usd_cents=500000 --holder main/producer --expires 1h
//
// Then connect with [Open], and submit the request with [Client.Do]. Derive its run and step from
// your own records, because a retry under new names can pay twice:
//
//	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
//	result, err := c.Do(ctx, client.Request{
//		Task: "march", Run: "salaries-3", Step: "pay-anna", // run and step identify the payment
//		Operation: "charge", Payload: Charge{Account: "anna", Amount: 250000},
//	})
//	switch r := result.(type) {
//	case client.Settled:  // the outcome is proven; r.Advice says what to do next
//	case client.Waiting:  // a person has to approve it
//	case client.Unknown:  // it may have happened; never redo it in another way
//	case client.Refused:  // the ledger refused it; r.Next explains what to do
//	case client.Underway: // ctx was done first; retry with the same run and step
//	}
//
// If a reply is lost, [Client.Do] resends the request until a reply arrives or its context is done.
// [Client.Serve] runs an executor, which performs effects on behalf of the ledger. Both methods
// require a client that was created with [Open].
//
// To submit without waiting, call [Client.Queue], and read the result from [Client.Wait] or
// [Client.Changes].
//
// # Low-level methods
//
// Every other API request has a corresponding method that uses the wire types (specification
// section 6). These methods work on a client created with either [Open] or [Dial], and they send
// the request only once:
//
//	Submit(ctx, request) ─▶ effects.api.<tenant>.<principal>.effect.submit ─▶ reply, or
//	    *wire.Error      the ledger refused the request; the codes "commit_unknown" and
//	                     "wait_timeout" are not refusals, and mean that you should retry
//	    ErrDenied        the NATS server does not allow this principal to send the request
//	    ErrUnreachable   no node received the request, so it had no effect
//	    ErrNoAnswer      (also matches ErrUnreachable) the request may have been processed;
//	                     retry with the same run_id and causal_id
//
// # The HTTP API
//
// If [Config.APIURL] is set, the same methods use the HTTP API and return the same errors. A
// request that the user's role does not allow is refused with the code "forbidden", and the error
// for a rejected token matches [ErrDenied]. The code "token_invalidated" means that the request may
// have been processed. The request queue and executors are available only over NATS.
//
// # Invariants
//
//	C1  A request is sent immediately or not at all. It is never buffered for later.
//	C2  A low-level method sends its request once. Only the connection attempt is retried, and
//	    only after a timeout.
//	C3  Do resends a request only with the same IDs and content. If an earlier reply may have
//	    been lost, Do ignores refusals that the ledger issues before it looks up the step.
//	C4  Only the ledger decides whether a retry or a new step is safe, and the client never renames
//	    a step.
//	C5  A result describes the latest attempt of a step, never one that has been superseded.
//	    Do never returns the outcome of a different request.
//	C6  Once calls its function at most once, and only after the ledger has granted the claim to
//	    this call's secret. A call uses one secret and one ledger.
//	C7  Once tries to report every grant, however the function ends, and even if the context is
//	    done or the result cannot be stored.
//	C8  Once reports that nothing was done only if the function did not start, or if the function's
//	    own error proves it, none of its causes contradicts it, and no nested call may have acted.
//	C9  Once sends signs of life only while its function runs, and reports a complete ending only if
//	    it knows of no work that goes on.
//	C10 A reply that is about another request counts as lost.
//	C11 A connection that has gone silent is replaced within 30 seconds.
//	C12 For Once, a failure to connect proves that nothing was done only if it has observed that try,
//	    and no other connection of the function. A socket whose handshake or CONNECT failed carried no request.
//	C13 A returned HTTP response proves a success only if it is 2xx, and no 301 or 302 has turned its
//	    request into a GET.
package client
