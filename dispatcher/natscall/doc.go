// Package natscall sends an effect to an operation's executors at most once and reports the proven
// result.
//
//	Do ── connect ── subscribe to an inbox ──┬── deadline? ── one publish ──▶ executor queue group
//	                                         └── reply with the effect ID ◀── one executor
//
// Every send uses a dedicated connection that never reconnects. A shared connection buffers
// messages while the server is unavailable and flushes them later, so a request could be sent after
// its deadline. Here nothing outlives the call, and the bytes that the kernel accepted are counted.
//
// Invariants:
//
//	N1  One call publishes at most once, on a connection that nothing else uses.
//	N2  The deadline is checked on the monotonic clock immediately before the publish.
//	N3  The result is NotSent only if the server provably delivered the request to no
//	    subscriber: no byte was sent, the server refused it, or there were no responders.
//	N4  Only a reply with the effect ID and a status is valid. The call ignores messages
//	    without that ID, such as the ack of a stream that captures the subject.
//	N5  At the deadline the connection is reset, so bytes that this machine has buffered
//	    are discarded and never delivered.
//	N6  The inbox is unguessable, so an executor can reply only to requests it received.
//	N7  Details describe the error, but never include request or reply values.
//
// Results by cause:
//
//	cause                                        result              reason
//	connection, TLS or authentication failure    NotSent             nothing was published
//	the inbox subscription is refused            NotSent             checked before the publish
//	deadline or cancellation before the publish  NotSent             checked before the publish (N2)
//	the request exceeds the server's size limit  NotSent             the client library rejects it
//	the connection closes after 0 bytes          NotSent             bytes are counted (N3)
//	the server refuses the publish               NotSent             it drops refused messages
//	no responders                                NotSent             the server had no subscriber
//	the connection closes after the publish      Lost response_lost  an executor may have it
//	no reply by the deadline                     Lost timeout        an executor may have or get it
//	cancellation after the publish               Lost shutdown       the cause is [Options.Shutdown]
//	                                             Lost adapter_error  any other cause
//	only replies without the effect ID           Lost timeout        they are ignored (N4)
//	a reply has no status or is too large        Lost adapter_error  not a valid reply
//	the executor dies                            Lost timeout        the server does not report it
//	a reply with the effect ID and a status      Answered            the contract interprets it
//
// Limitations: a stalled server may have received the request before the deadline, and a server may
// buffer a request for a slow executor. Both can deliver it late, which is why the request includes
// its deadline. A subscriber outside the queue group would perform the effect a second time, so
// executors are permitted to subscribe only in that queue group.
package natscall
