// Package httpcall sends one HTTP request, once, and reports what is proven about it.
//
//	Do ── encode ── connect (TCP, CONNECT, TLS) ──┬── deadline? ── one Write ──▶ service
//	                                              └── read 1xx…, head, body ◀── service
//
// It speaks HTTP/1.1 and uses only the encoder and the parser of net/http. An http.Transport
// resends a request that carries an Idempotency-Key when a reused connection closes. This package
// has no code that could send a second time. HTTP/2 is left out for the same reason: its streams
// may be refused and replayed, and its flow control buffers bytes in the client.
//
// Invariants:
//
//	H1  One call writes the request at most once, to one connection. Connections that are
//	    discarded before that carry no byte of the request.
//	H2  The deadline is read from the monotonic clock immediately before the first
//	    byte. Only then is the request handed to the kernel.
//	H3  NotSent only if the kernel took not one byte of the request, or if the server
//	    has said that it ended the TLS handshake behind which the request waits to be
//	    read. The handshake is no part of the request.
//	H4  Answered only with a complete response that was well formed and within the
//	    bounds. Everything else after the first byte is Lost.
//	H5  After a call that did not end in a complete exchange the connection is
//	    reset, so that nothing waits in a buffer to be delivered after the deadline.
//	H6  No redirect, retry, Expect: 100-continue, cookie or decompression. A proxy is used
//	    and a connection is reused only if the [Client] specifies it, whatever the environment
//	    or the service requests.
//	H7  Do returns by the deadline and leaves no goroutine behind.
//	H8  Details name the fault, never a value of the request or of the answer.
//	H9  A connection is reused only if its last exchange was complete, no byte is pending, and
//	    it has been idle for less than [Client.KeepAlive]. A failure on a reused connection
//	    proves no more than on a new one.
//	H10 TLS sessions and idle connections belong to one Client and one origin. A resumed
//	    session never carries early data.
//
// What each end proves:
//
//	what happened                                  answer                   why
//	request not buildable                          NotSent                  nothing was dialled
//	name not resolved, refused, unreachable        NotSent                  no connection, no byte
//	TLS handshake or certificate failed            NotSent                  only handshake bytes left
//	the proxy is unreachable or refuses CONNECT    NotSent                  the request waits for the tunnel
//	TLS alert about the client certificate         NotSent                  the server reads no request before the handshake ends
//	deadline or cancellation before the first byte NotSent                  checked before the one Write (H2)
//	the Write failed and the kernel took 0 bytes   NotSent                  reset by the peer before the request
//	part of the request was taken, then failure    Lost response_lost       the service may act on a part
//	connection ended or reset, no complete answer  Lost response_lost       it may have acted before it died
//	body shorter than declared, chunks cut         Lost response_lost       the outcome may stand in the missing part
//	deadline after the first byte                  Lost timeout             it may still act
//	cancelled after the first byte                 Lost shutdown            by the cause of [Options.Shutdown]
//	                                               Lost adapter_error       by any other cause
//	not HTTP/1.x, malformed, 101                   Lost adapter_error       not readable as an answer
//	head or body above its bound                   Lost adapter_error       not read to its end
//	bytes after the end of the response            Lost adapter_error       framing cannot be trusted
//	any complete response, 3xx 4xx 5xx included    Answered                 the contract says what it means
//	complete response before the whole request     Answered                 the service decided on what it saw
//
// A body that is delimited by the end of the connection is complete when the
// connection ends in order (RFC 9112, 8); that is the weakest of these proofs.
package httpcall
