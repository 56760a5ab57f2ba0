// Package mcpcall calls a tool of an MCP server at most once and reports the proven result.
//
//	Pool.Open ── start the server ── initialize ── tools/list ──▶ Session      before the claim
//	Session.Call ── deadline? ── one tools/call ──▶ server ── result ──▶       after the claim
//
// It implements the few messages that it needs instead of using the client of the Go SDK, which
// sends a call again after input_required, after a 401 or 403, and after a header mismatch. The
// last cannot be turned off. This package has no code that could send a second time.
//
// It speaks the stdio and streamable HTTP transports. It negotiates with initialize, and uses
// server/discover only if the server refuses that.
//
// Invariants:
//
//	P1  One Call writes tools/call at most once. Only the handshake and tools/list are ever
//	    repeated, and they carry no part of the call.
//	P2  The deadline is checked on the monotonic clock immediately before the first byte.
//	P3  The result is NotSent only if the kernel accepted no byte of the call, or if package
//	    httpcall proves that.
//	P4  The result is Answered only for a complete result with the call's id. A JSON-RPC error,
//	    an HTTP error and a request for more input prove nothing, and are Lost.
//	P5  Every Open lists the tools again, so a caller never compares a cached schema.
//	P6  Sessions with equal settings share one server process, which runs until it fails, its
//	    secrets change, newer versions of all its operations use other settings, or the pool is
//	    closed. The pool stops it only after its last session ends.
//	P7  A server inherits no environment from this process, and gets no capabilities. Its
//	    requests are refused, except for ping.
//	P8  Details never include values of a call or its result. Only the error of a server that
//	    exits before the handshake quotes its standard error, which the caller must scrub.
//
// docs/reference/adapters.md lists the result of each failure.
package mcpcall
