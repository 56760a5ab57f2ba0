// Package httpcall sends an HTTP request at most once and reports the proven result.
//
//	Do ── encode ── connect (TCP, CONNECT, TLS) ──┬── deadline? ── one Write ──▶ service
//	                                              └── read 1xx…, headers, body ◀── service
//
// It implements HTTP/1.1 and uses only the encoder and the parser of net/http. An http.Transport
// resends a request that carries an Idempotency-Key when a reused connection closes. This package
// has no code that could send a second time. It omits HTTP/2 for the same reason: streams may be
// refused and replayed, and flow control buffers bytes in the client.
//
// Invariants:
//
//	H1  One call writes the request at most once, to one connection. Connections that are
//	    discarded before that carry no byte of the request.
//	H2  The deadline is checked on the monotonic clock immediately before the request is
//	    passed to the kernel.
//	H3  The result is NotSent only if the kernel accepted no byte of the request, or if
//	    the server reported that it aborted the TLS handshake, before which it reads no
//	    request. The handshake is not part of the request.
//	H4  The result is Answered only for a complete, well-formed response within the size
//	    limits. Any other result after the first byte is Lost.
//	H5  After an incomplete exchange the connection is reset, so that no buffered bytes
//	    are delivered after the deadline.
//	H6  There are no redirects, retries, cookies, decompression or Expect: 100-continue. A
//	    proxy is used and a connection is reused only if the [Client] specifies it,
//	    regardless of the environment or the service.
//	H7  Do returns by the deadline and leaks no goroutine.
//	H8  Details describe the error, but never include request or response values.
//	H9  A connection is reused only if its last exchange was complete, no byte is pending,
//	    and it has been idle for less than [Client.KeepAlive]. A failure on a reused
//	    connection proves no more than on a new connection.
//	H10 TLS sessions and idle connections belong to one Client and one origin. A resumed
//	    session never carries early data.
//
// Results by cause:
//
//	cause                                        result              reason
//	the request cannot be encoded                NotSent             nothing was dialed
//	DNS failure, refused or unreachable          NotSent             no connection
//	TLS handshake or certificate failure         NotSent             only the handshake was sent
//	the proxy is unreachable or refuses CONNECT  NotSent             the request needs the tunnel
//	TLS alert about the client certificate       NotSent             the server read no request (H3)
//	deadline or cancellation before the Write    NotSent             checked before the Write (H2)
//	the Write fails after 0 bytes                NotSent             the peer reset the connection
//	failure after a partial Write                Lost response_lost  the service may act on a part
//	EOF or reset before a complete response      Lost response_lost  it may already have acted
//	short body or truncated chunks               Lost response_lost  the outcome may be in the rest
//	deadline after the first byte                Lost timeout        it may still act
//	cancellation after the first byte            Lost shutdown       the cause is [Options.Shutdown]
//	                                             Lost adapter_error  any other cause
//	not HTTP/1.x, malformed, or status 101       Lost adapter_error  not a valid response
//	headers or body exceed their limit           Lost adapter_error  the response is incomplete
//	bytes after the end of the response          Lost adapter_error  the framing is unreliable
//	any complete response, even 3xx, 4xx or 5xx  Answered            the contract interprets it
//	complete response before the Write ends      Answered            the service has decided
//
// A body that is delimited by the end of the connection is complete if the connection closes
// cleanly (RFC 9112, section 8). That is the weakest of these proofs.
package httpcall
