// Package guard stands in the pipe between an MCP client and its server, and lets a write pass only
// after a ledger has claimed it.
//
//	client ──▶ guard ─────────── everything else ───────────▶ server
//	             └─ a write: prepare ─ approval ─ admit ─ claim ─┘
//
// The package maintains the following invariants:
//
//	G1  The server receives a tool call only if the tool is a read, or with a [Claim]. Input that a
//	    server might read differently than the guard does is refused.
//	G2  A claim is used for one call, before its deadline, with the arguments that its effect binds.
//	    Each input_required result allows one continuation.
//	G3  A step is one effect, whose payload names the session. So no other process can admit it, and
//	    the ledger keeps a step from being performed twice.
//	G4  An effect is admitted only while a call of its step is open. Writes take turns, in the order
//	    of their open calls.
//	G5  No write follows its cancellation, a change of the roots or the client's exit to the server.
//	G6  The guard's own requests have IDs that the client cannot use, so only the response to a write
//	    decides its outcome.
//	G7  Other messages pass unchanged, except for lists of tools and the server's instructions, and
//	    never wait for the ledger.
//	G8  A write is durably marked as undelivered before it is sent. While it has the mark, the same call
//	    needs approval. The mark ends only if the write was not done, or if its result or that of an
//	    approved repeat was written to a client that had neither left nor canceled the call.
//	G9  No write is allowed while a full name in Ask is neither a tool of this server's latest listing,
//	    nor a recorded tool of another guarded server. No read passes for which that name may be meant.
package guard
