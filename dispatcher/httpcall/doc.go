// Package httpcall sends an HTTP request at most once and reports only what is known for certain
// about the result.
//
//	Do ── encode ── connect (TCP, CONNECT, TLS) ──┬── deadline? ── one Write ──▶ service
//	                                              └── read 1xx…, headers, body ◀── service
//
// The package implements its own HTTP/1.1 client and uses net/http only for encoding and parsing.
// It avoids [http.Transport], which resends a request that has an Idempotency-Key header if a
// reused connection closes. Nothing in this package can send a request a second time. HTTP/2 is not
// supported for the same reason: its streams can be refused and replayed, and its flow control
// buffers bytes in the client.
//
// The package maintains the following invariants:
//
//	H1  A call writes the request at most once, to one connection. No byte of the request
//	    is written to any connection that was discarded earlier.
//	H2  The deadline is checked on the monotonic clock immediately before the request is
//	    passed to the kernel.
//	H3  The result is NotSent only if the kernel did not accept any byte of the request, or
//	    if the server reported that it aborted the TLS handshake. The handshake is not part
//	    of the request, and a server does not read a request until the handshake is done.
//	H4  The result is Answered only for a complete, well-formed response within the size
//	    limits. Once the first byte has been sent, any other result is Lost.
//	H5  The kernel delivers no byte of the request after Do has returned, or this process
//	    has died. From the first byte until the exchange is complete and the peer has
//	    acknowledged the whole request, any close resets the connection.
//	H6  Redirects, retries, cookies, decompression and "Expect: 100-continue" are not
//	    supported. Only the [Client] determines whether a proxy is used and whether
//	    connections are reused; neither the environment nor the service can enable them.
//	H7  Do returns by the deadline and does not leak goroutines.
//	H8  [Answer.Detail] describes the error, but never includes values from the request or
//	    the response.
//	H9  A connection is reused only if its last exchange was complete, it has no unread
//	    data, it has been idle for less than [Client.KeepAlive], and it is less than a minute
//	    old. A failure on a reused connection proves no more than the same failure on a new
//	    connection.
//	H10 TLS sessions and idle connections belong to one Client and one origin. A resumed
//	    session never carries early data.
//	H11 No request is written once the client's certificate has expired, even on a connection
//	    or in a session that the server accepted earlier.
//
// The following table shows the result in each situation:
//
//	situation                                    result              explanation
//	the request cannot be encoded                NotSent             nothing was dialed
//	DNS failure, host refusing or unreachable    NotSent             there was no connection
//	TLS handshake or certificate failure         NotSent             only the handshake was sent
//	the proxy is unreachable or refuses CONNECT  NotSent             no tunnel was opened
//	TLS alert about the client certificate       NotSent             see invariant H3
//	the client certificate has expired           NotSent             see invariant H11
//	deadline or cancellation before the Write    NotSent             see invariant H2
//	the Write fails after 0 bytes                NotSent             the peer reset the connection
//	failure after a partial Write                Lost response_lost  the service may still act on it
//	EOF or reset before a complete response      Lost response_lost  the service may have acted
//	short body or truncated chunks               Lost response_lost  the outcome may be cut off
//	deadline after the first byte                Lost timeout        the service may still act
//	cancellation after the first byte            Lost shutdown       the cause is [Options.Shutdown]
//	                                             Lost adapter_error  any other cause
//	not HTTP/1.x, malformed, or status 101       Lost adapter_error  the response is not valid
//	headers or body exceed their limit           Lost adapter_error  the response is incomplete
//	bytes after the end of the response          Lost adapter_error  the framing is unreliable
//	any complete response, even 3xx, 4xx or 5xx  Answered            the contract interprets it
//	complete response before the Write ends      Answered            the service has decided
//	early 2xx, and the request is then cut off   Lost timeout        it may have needed the rest
//
// If a body is delimited only by the end of the connection, the result is Answered when the
// connection closes cleanly (RFC 9112, section 8). That does not prove that the body is complete, so
// the answer has [Answer.Unframed] set.
package httpcall
