// Package natscall sends an effect to an operation's executors at most once, and reports only what
// is known for certain about the result.
//
//	Do ── connect ── subscribe to an inbox ──┬── deadline? ── one publish ──▶ executor queue group
//	                                         └── reply with the effect ID ◀── one executor
//
// Every send uses a dedicated connection that never reconnects. A shared connection would buffer
// messages while the server is unavailable and flush them later, so a request could be sent after
// its deadline. With a dedicated connection, nothing outlives the call, and the package can count
// exactly how many bytes the kernel has accepted.
//
// The package maintains the following invariants:
//
//	N1  A call publishes its request at most once, on a connection that nothing else uses.
//	N2  The deadline is checked on the monotonic clock immediately before publishing.
//	N3  The result is NotSent only if it is certain that no subscriber received the request:
//	    no byte was sent, the server refused the request, or there were no responders.
//	N4  A reply is valid only if it contains the effect ID and a status. Messages without the
//	    ID are ignored, such as an ack from a stream that captures the subject.
//	N5  The connection is reset at the deadline, and if this process dies, so any bytes that
//	    this machine has buffered are discarded and never delivered.
//	N6  The inbox cannot be guessed, so an executor can reply only to requests it received.
//	N7  [Answer.Detail] describes the error, but never includes values from the request or
//	    the reply.
//	N8  [Connect] learns whether there is an executor without delivering a message to one.
//	N9  A [Listener] uses one connection for all late replies, and never publishes on it. It waits
//	    for at most an hour after the deadline, for at most 2,048 calls and 8 MiB of requests.
//
// The following table shows the result in each situation:
//
//	situation                                    result              explanation
//	connection, TLS or authentication failure    NotSent             nothing was published
//	the inbox subscription is refused            NotSent             checked before publishing
//	deadline or cancellation before publishing   NotSent             see invariant N2
//	the request exceeds the server's size limit  NotSent             the client library rejects it
//	the connection closes after 0 bytes          NotSent             see invariant N3
//	the server refuses the publish               NotSent             refused messages are dropped
//	no responders                                NotSent             there was no subscriber
//	the connection closes after publishing       Lost response_lost  it may have been delivered
//	no reply by the deadline                     Lost timeout        it may be delivered, even later
//	cancellation after publishing                Lost shutdown       the cause is [Options.Shutdown]
//	                                             Lost adapter_error  any other cause
//	only replies without the effect ID           Lost timeout        see invariant N4
//	a reply has no status or is too large        Lost adapter_error  the reply is not valid
//	the executor dies                            Lost timeout        the server does not report this
//	a reply with the effect ID and a status      Answered            the contract interprets it
//
// These guarantees have two limitations. First, a request can still be delivered late, either
// because the server received it before the deadline and then stalled, or because the server
// buffered it for a slow executor. For this reason, every request includes its deadline. Second, a
// subscriber outside the queue group would perform the effect a second time, so executors are only
// permitted to subscribe as members of that group.
package natscall
