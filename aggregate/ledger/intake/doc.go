// Package intake processes effects that producers submit through a durable queue. It also records
// denied requests, which would otherwise leave no trace because they are not written to the log
// (specification sections 6, 12).
//
//	producer ─ effects.requests.main.p ─▶ EFFECT_REQUESTS ─▶ worker for main/p, in batches ────▶ ledger
//	                                       (work queue)         │ refused permanently              │
//	                                                            ▼                                  ▼ committed
//	endpoint requests ─ refused ─ bounded queue ─────────▶ EFFECT_DENIALS                  request removed
//
// Invariants:
//
//	I1  A request is removed from the queue only after its decision is durable, either
//	    in the log or as a stored denial.
//	I2  A request is decided only if the same principal's previous request is accepted in
//	    the same log entry, or if that request's decision is already durable.
//	I3  A blocked principal does not delay other principals, even after a restore.
//	I4  A request that can never be accepted is denied and removed. A request that might
//	    be accepted later waits in the queue, without being redelivered, except under I17.
//	I5  A denial never contains values from the payload.
//	I6  The caller's identity comes from the NATS subject.
//	I7  An endpoint never waits for a denial to be stored. Dropped denials are counted.
//	I8  If a request may contain a protected payload, it is erased from the stream's files once it
//	    has been decided. Package sealed describes the limits of an erasure.
//	I9  An idle principal uses no resources. Any number of principals can have waiting
//	    requests, because the queue does not use JetStream consumers.
//	I10 A step is reported as denied only if none of its requests is in the queue. A node
//	    reads each request and each denial once to index it, so a query needs only a fixed
//	    number of further reads.
//	I11 A request whose denial is retained is never decided again, even if a crash or a
//	    restore has left it in the queue. Otherwise a denied request could take effect.
//	I12 A denial is reported beside a step's effect only until a later request for the step
//	    is accepted. That is recorded before the request is removed from the queue.
//	I13 If the stream's replicas stop, the leader moves the requests to a new stream, with
//	    their order and their times. The package internal/repair has the invariants of that.
//	I14 A correction stops the old request before it is denied, and while it or an earlier request
//	    of its principal waits. If the queue has several of one step, all do so before the first is
//	    decided. That changes neither the order of decisions nor the queue. A new leader logs the
//	    stops of every queue before it sends anything, and again whenever a worker stalls.
//	I15 Before a node makes room in a full queue, it records that the queue was full.
//	I16 A bearer token's denials are rationed, because its caller got each as a reply. They leave half
//	    of the bounded queue free and, after the first few, a quarter of each limit of the stream.
//	    The denial of a queued request is its only record, and is never rationed.
//	I17 At a full quota, a request is denied if it exceeds its child task's own hard limit or spent
//	    budget, that task fills a tenth of the quota, and another task's request is behind it. A
//	    correction never is. The search for that request reads the queue once for each such task.
//	I18 A producer that follows its denials by cursor gets each one that names a step, in order, or is
//	    told that some may have been dropped. A page reads no denial of another producer, except for
//	    the message at its cursor.
//
// Requests are delivered at least once. Redelivery is safe because a redelivered request refers to
// the same effect as the original.
//
// A server allows only 1,000 consumers on a stream. Instead, the leader polls the stream, and
// starts a goroutine for each producer with waiting requests. With an embedded server, an idle
// leader subscribes to the next request and stops polling. On an external server, such a
// subscription would hide a missing stream from producers. A batch is read from the stream's leader
// with concurrent calls, in about one round trip.
package intake
