// Package mcpcall calls a tool on an MCP server at most once, and reports only what is known for
// certain about the result.
//
//	Pool.Open ── start the server ── initialize ── tools/list ──▶ Session      before the claim
//	Session.Call ── deadline? ── one tools/call ──▶ server ── result ──▶       after the claim
//
// The package implements the few messages that it needs instead of using the Go SDK's client. That
// client resends a call after an `input_required` result, after a 401 or 403 response, and after a
// header mismatch, and the last of these retries cannot be turned off. Nothing in this package can
// send a call a second time.
//
// Both the stdio and the streamable HTTP transports are supported. The protocol version is
// negotiated with `initialize`, falling back to `server/discover` only if the server rejects that
// request.
//
// The package maintains the following invariants:
//
//	P1  [Session.Call] writes `tools/call` at most once. Only the handshake and `tools/list`
//	    are ever repeated, and they do not contain any part of the call.
//	P2  The deadline is checked on the monotonic clock immediately before the first byte is
//	    written.
//	P3  The result is NotSent only if the kernel did not accept any byte of the call, or if
//	    package httpcall proves that the call was not sent.
//	P4  The result is Answered only if a complete result with the call's ID was received. A
//	    JSON-RPC error, an HTTP error or a request for more input does not prove anything, and
//	    is reported as Lost.
//	P5  [Pool.Open] lists the tools every time, so callers never check against a cached schema.
//	P6  Sessions with the same settings share one server process. The process runs until it
//	    fails, its secrets change, all of its operations have newer versions with different
//	    settings, or the pool is closed. The pool waits for the last session to end before it
//	    stops the process. A session on an HTTP server is shared and deleted in the same way.
//	P7  A server does not inherit this process's environment and is not offered any client
//	    capabilities. All of its requests except `ping` are rejected. Every request gets a
//	    reply, so that no tool waits for one.
//	P8  Error details never include values from a call or its result. A server's standard error
//	    is included only if the server exits before the handshake, and the caller must then
//	    remove any secrets from it.
//	P9  A call that is still running at its deadline is canceled. The cancellation proves
//	    nothing, so the result is Lost.
//	P10 On Linux, a stdio server's process group dies with this process, so that it cannot read a
//	    call from its pipe afterwards.
//
// See docs/reference/adapters.md for the result of each kind of failure.
package mcpcall
